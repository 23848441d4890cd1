import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TestCluster, type TestNode } from '../support/cluster.ts'
import { preloading, transportsIn } from './support/peer-transports.ts'
import { callUnary } from './support/unary.ts'
import { needs } from '../support/needs.ts'

const GRPC_JS = { '--peer-transport': 'grpc-js' }
const SHORT_LOG = { '--checkpoint-interval-ms': '50', '--log-keep-bytes': '0', '--log-tail-bytes': '1KiB' }

/** Larger than HTTP/2's default window. */
const VALUE = Buffer.alloc(200_000, 'v')

/** At exit, prints the parts of grpc-js and its adapters that V8 has compiled, however they were loaded. */
const LIST_SCRIPTS = preloading(String.raw`
  import { writeSync } from 'node:fs'
  import { Session } from 'node:inspector'
  process.on('exit', () => {
    const session = new Session()
    const urls = []
    session.connect()
    session.on('Debugger.scriptParsed', ({ params }) => urls.push(params.url))
    session.post('Debugger.enable')
    const found = urls.filter((url) => /^grpc|rpc\/grpc-js\//.test(url))
    writeSync(2, 'evaluated: [' + found.sort() + ']\n')
  })`)

/** Unlike the library, a plain gRPC client never moves to the leader, so a follower must forward its call. */
async function putThrough({ id, clientAddress }: TestNode): Promise<void> {
  const result = await callUnary(clientAddress, 'Put', { key: Buffer.from(id), value: VALUE })
  assert.ok('response' in result, JSON.stringify(result))
}

describe('nodes with different values of --peer-transport', needs('posix'), () => {
  it('join, send snapshots, replicate, forward and switch, and load grpc-js only on request', async () => {
    await using cluster = await TestCluster.create({ nodes: 1, flags: SHORT_LOG })
    const n1 = cluster.node('n1')
    n1.start({}, { env: LIST_SCRIPTS })
    await cluster.leader()
    const client = cluster.client()
    await client.put('first', VALUE)
    await cluster.until('a trimmed log', async () => {
      await client.put('filler', VALUE.subarray(0, 2048))
      return (await cluster.statuses())[0]!.firstIndex! > 2
    })
    const logged = (node: TestNode, text: string) => cluster.until(text, () => node.log.includes(text))

    const n2 = await cluster.join('n2', n1, GRPC_JS)
    await logged(n2, 'installed the snapshot from n1')
    await logged(n2, 'this node is now a voter')
    await putThrough(n2)

    await client.transferLeader('n2')
    const n3 = await cluster.join('n3', n2)
    await logged(n3, 'installed the snapshot from n2')
    await logged(n3, 'this node is now a voter')
    await putThrough(n3)

    await n1.stop()
    assert.match(n1.log, /^evaluated: \[\]$/m)
    n1.start(GRPC_JS, { env: LIST_SCRIPTS })
    await cluster.converged()
    await putThrough(n1)
    await cluster.converged()
    for (const entry of await client.getMany(['first', 'n1', 'n2', 'n3']))
      assert.ok(VALUE.equals(entry!.value))

    assert.deepEqual(await n1.stop(), { code: 0, signal: null })
    assert.match(n1.log, /^evaluated: \[grpc-adapters\.cjs,grpc\.cjs\]$/m)
    assert.deepEqual(
      cluster.nodes.map(({ log }) => transportsIn(log)),
      [['builtin', 'grpc-js'], ['grpc-js'], ['builtin']],
    )
  })
})
