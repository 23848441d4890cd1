import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { ChaosResult } from '../../../src/tools/chaos/index.ts'
import { fakeWorld } from '../../cli/support/fake-context.ts'
import { npmStart } from '../../support/npm-start.ts'
import { preloading, transportsIn } from '../support/peer-transports.ts'

const IDS = ['n1', 'n2', 'n3']

/** The log is so short that a node needs a snapshot after any outage. */
const SETTINGS = {
  BALSA_HEARTBEAT_MS: '50',
  BALSA_ELECTION_MS: '500',
  BALSA_CHECKPOINT_INTERVAL_MS: '100',
  BALSA_LOG_KEEP_BYTES: '0',
  BALSA_LOG_TAIL_BYTES: '1KiB',
}

const CLUSTERS = [
  { transports: ['grpc-js', 'grpc-js', 'grpc-js'], env: { BALSA_PEER_TRANSPORT: 'grpc-js' } },
  {
    transports: ['builtin', 'grpc-js', 'grpc-js'],
    // `balsa cluster start` gives all nodes the same settings.
    env: preloading(`if (/--id.n[23]/.test(process.argv)) process.env.BALSA_PEER_TRANSPORT = 'grpc-js'`),
  },
]

function outage(fault: string, node: string, repair: object): object[] {
  return [
    { do: fault, node, as: 'away' },
    { expect: 'leader', not: 'away', within: '20s' },
    { expect: 'service', within: '20s' },
    { wait: '2s' },
    repair,
    { expect: 'agreement', within: '30s' },
  ]
}

const STEPS = [
  ...IDS.flatMap((node) => outage('kill', node, { do: 'start', node })),
  ...outage('pause', 'leader', { do: 'resume', node: 'away' }),
  ...outage('isolate', 'leader', { do: 'heal' }),
]

describe('balsa chaos with TLS and snapshots', () => {
  for (const { transports, env } of CLUSTERS) {
    it(`finds a linearizable history on ${transports.join(', ')}`, async () => {
      await using cluster = await npmStart({ ...SETTINGS, ...env }, ['--tls', '--relay'])
      const scenario = join(cluster.dir, 'scenario.json')
      writeFileSync(scenario, JSON.stringify({ name: 'outages', steps: STEPS }))
      const world = fakeWorld()
      const code = await world.run('chaos', '--dir', cluster.dir, '--scenario', scenario, '--json')
      assert.equal(code, 0, world.stdout.text + world.stderr.text)
      const { checked, operations } = JSON.parse(world.stdout.text) as ChaosResult
      assert.equal(checked.verdict, 'linearizable')
      assert.ok(operations.ok > 100)
      for (const [index, id] of IDS.entries()) {
        const log = readFileSync(join(cluster.dir, `${id}.log`), 'utf8')
        assert.deepEqual(transportsIn(log), [transports[index], transports[index]])
        assert.match(log, /installed the snapshot from/)
        assert.doesNotMatch(log, /"level":(?:50|60|"error"|"fatal")/)
      }
    })
  }
})
