import assert from 'node:assert/strict'
import { connect } from 'node:http2'
import { text as readAll } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { SETTING_KEYS } from '../../src/config/settings.ts'
import { BalsaClient } from '../../src/index.ts'
import {
  type ConfigSources,
  ConfigurationError,
  type EmbeddedNode,
  type NodeConfig,
  resolveConfig,
  startNode,
} from '../../src/server/index.ts'
import { balsa } from '../cli/support/balsa.ts'
import { allFeatures } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

type Flags = ConfigSources['flags']

const OPTIONS = { logger: pino({ level: 'silent' }), version: '1' }

function configOf(flags: Flags): NodeConfig {
  const place = { data: temporaryDirectory(), listen: '127.0.0.1:0', peerListen: '127.0.0.1:0' }
  return resolveConfig({ flags: { ...place, heartbeatMs: 30, electionMs: 300, ...flags } }).config
}

function start(flags: Flags = {}, options: object = {}): Promise<EmbeddedNode> {
  return startNode(configOf(flags), { ...OPTIONS, ...options })
}

function clientOf({ clientAddress }: EmbeddedNode): BalsaClient {
  return new BalsaClient({ endpoints: [clientAddress], timeoutMs: 20_000 })
}

/** What a node logs from its start to its stop. */
async function logOf(level: string, flags: Flags, options: object = {}): Promise<string> {
  let text = ''
  const logger = pino({ level }, { write: (line: string) => void (text += line) })
  await using node = await start(flags, { logger, ...options })
  await allFeatures([node])
  assert.equal(logger.level, level)
  return text
}

describe('an embedded node', () => {
  it('stops at the end of `await using`', async () => {
    let isStopped = false
    {
      await using node = await start()
      void node.stopped.then(() => (isStopped = true))
    }
    assert.ok(isStopped)
  })

  it('runs its peer port on the transport that it asks for', async () => {
    await using first = await start()
    await using second = await start({ id: 'n2', join: first.clientAddress, peerTransport: 'grpc-js' })
    await using client = clientOf(second)
    await client.put('replicated', 'to both')
    // Only our own server explains why it rejects a request that is not gRPC.
    const responses = [first, second].map(async ({ peerAddress }) => {
      const session = connect(`http://${peerAddress}`)
      return readAll(session.request()).finally(() => session.destroy())
    })
    assert.deepEqual(await Promise.all(responses), ['This port speaks gRPC only.\n', ''])
  })

  it('joins in the role that it asks for, and shares the locks', async () => {
    await using first = await start()
    await using holder = clientOf(first)
    await holder.lock('report', { ttlMs: 120_000 })
    await using voter = await start({ id: 'n2', join: first.clientAddress })
    await using learner = await start({ id: 'n3', join: voter.clientAddress, joinAs: 'learner' })
    const roles = (await holder.members()).map(({ id, voter }) => `${id} ${voter}`)
    assert.deepEqual(roles, ['n1 true', 'n2 true', 'n3 false'])
    await using rival = clientOf(learner)
    await assert.rejects(rival.lock('report', { waitMs: 0 }), { code: 'LOCKED' })
    await holder.close()
  })

  it('starts again before the node that it joined', async () => {
    const [listen, ...peers] = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`)
    const n1 = { data: temporaryDirectory(), listen, peerListen: peers[0] }
    const n2 = { id: 'n2', data: temporaryDirectory(), join: listen, peerListen: peers[1] }
    for (const node of [await start(n1), await start(n2)]) await node.kill()
    await using second = await start(n2)
    await using first = await start(n1)
    await using client = clientOf(second)
    await client.put('key', first.clientAddress)
    assert.equal((await client.members()).length, 2)
  })

  it('rejects if the cluster refuses it, and releases its directory', async () => {
    await using first = await start()
    await allFeatures([first])
    await assert.rejects(start({ id: 'n1', join: first.clientAddress }), /n1 is already a member/)
    for (const line of ['user add root secret', 'auth enable'])
      assert.equal((await balsa('--endpoints', first.clientAddress, ...line.split(' '))).exitCode, 0)
    const flags = { id: 'n2', data: temporaryDirectory(), join: first.clientAddress }
    await assert.rejects(start(flags), /pass its login/)
    const login = { user: 'root', password: 'secret' }
    await using second = await start(flags, { login })
    await using client = new BalsaClient({ endpoints: [second.clientAddress], login })
    assert.equal((await client.members()).filter(({ voter }) => voter).length, 2)
  })

  it('refuses what it cannot honor', async () => {
    await using first = await start()
    const joining = { id: 'n2', join: first.clientAddress }
    for (const flags of [
      { ...joining, selfRepair: true },
      { ...joining, peers: { n1: first.peerAddress } },
      { joinAs: 'learner' },
    ])
      await assert.rejects(start(flags), ConfigurationError)
    await assert.rejects(start({ bootstrap: false }), /bootstrap/)
    await assert.rejects(start({}, { logger: undefined }), /needs a pino logger/)
    await assert.rejects(startNode({ id: 'n1' } as NodeConfig, OPTIONS), /resolveConfig/)
    for (const key of SETTING_KEYS) await assert.rejects(start({}, { [key]: '1' }), /is a setting/)
  })

  it("logs at its own level if it has one, and otherwise at the logger's", async () => {
    assert.match(await logOf('silent', { logLevel: 'info' }), /"level":30/)
    assert.equal(await logOf('info', { logLevel: 'silent' }), '')
    assert.equal(await logOf('silent', {}), '')
  })

  it('warns about what has no effect', async () => {
    const off = { autoCompaction: false, scrubBytesPerSecond: 0 }
    assert.doesNotMatch(await logOf('warn', off), /no effect|no option/)
    const unused = {
      voters: 5,
      removeAfterMs: 9000,
      scrubIntervalMs: 9000,
      peerTlsShared: true,
      historyMs: 9000,
    }
    const log = await logOf('warn', { ...off, ...unused }, { trace: true })
    assert.equal(log.match(/no effect/g)?.length, Object.keys(unused).length)
    assert.match(log, /no option trace/)
  })

  it('reports the feature level that it was given', async () => {
    await using node = await start({}, { featureLevel: 19 })
    assert.equal(node.featureLevel, 19)
  })
})
