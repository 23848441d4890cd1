import assert from 'node:assert/strict'
import { it } from 'node:test'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { helloTo, PEER_PROTOCOL } from '../../src/transport/hello.ts'
import { hello } from '../../src/wire/peers/hello.ts'
import { CLUSTER } from '../conformance/transport-lab.ts'

it('a Hello names all nine features that 0.7.0 looks for', () => {
  const self = { id: 'n1', incarnation: 1, clientAddress: '', clusterId: CLUSTER, protocol: PEER_PROTOCOL }
  const greeting = { starts: [], inMajority: false, isNew: false, featureLevel: NEWEST_LEVEL }
  assert.deepEqual(hello.decode(hello.encode(helloTo(self, 'n2', greeting))).features.toSorted(), [
    'forward',
    'lifecycle',
    'ping',
    'read-index',
    'read-pipeline',
    'recent-wait',
    'transfer',
    'wall-clock',
    'write-tag',
  ])
})
