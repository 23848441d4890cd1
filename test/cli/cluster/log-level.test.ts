import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { BalsaClient } from '../../../src/client/client.ts'
import { callLogLevel } from '../../../src/client/admin/log-level.ts'
import { resolveConfig } from '../../../src/config/config.ts'
import { startNode } from '../../../src/server/node.ts'
import { allFeatures, serving, startLiveNode } from '../../support/live-cluster.ts'
import { reservePorts } from '../../support/ports.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { fakeWorld } from '../support/fake-context.ts'

/** Runs a command, and returns its exit code followed by its output. */
async function balsa({ clientAddress }: { clientAddress: string }, line: string, env = {}): Promise<string> {
  const world = fakeWorld({
    env,
    connect(options) {
      const client = new BalsaClient(options)
      const status = client.status.bind(client)
      // A busy machine must not make the node seem unreachable.
      return Promise.resolve(Object.assign(client, { status: () => status({ timeoutMs: 30_000 }) }))
    },
  })
  const code = await world.run('--endpoints', clientAddress, '--timeout', '30s', ...line.split(' '))
  return `${code} ${world.stdout.text}${world.stderr.text}`
}

describe('balsa log-level', () => {
  it('changes what a running node logs, but never silences the audit log', async (t) => {
    let log = ''
    const addresses = { listen: '127.0.0.1:0', peerListen: '127.0.0.1:0' }
    const flags = {
      ...addresses,
      id: 'n1',
      data: temporaryDirectory(),
      audit: 'on',
      slowMs: '0',
    }
    const logger = pino({}, { write: (line) => void (log += line) })
    const node = await startNode(resolveConfig({ flags, env: {} }).config, { logger, version: '' })
    t.after(() => node.stop())
    await serving([node], node.featureLevel)
    assert.equal(await balsa(node, 'log-level'), '0 n1 info\n')
    assert.equal(await balsa(node, 'log-level debug --node n1'), '0 n1 debug (was info)\n')
    assert.match(await balsa(node, 'put k v'), /^0\b/)
    assert.match(log, /"method":"PutMany".*handled a request/)
    assert.match(await balsa(node, 'log-level silent --json'), /"level":"silent","previous":"debug"/)
    assert.match(log, /"to":"silent"/)
    log = ''
    assert.match(await balsa(node, 'put audited v'), /^0\b/)
    await until('the audit', () => log.includes('audited'))
    assert.doesNotMatch(log, /handled a request/)
  })

  it('rejects unknown levels and nodes, and all users but root', async () => {
    await using node = await startLiveNode({}, { write() {} })
    await allFeatures([node])
    assert.match(await balsa(node, 'log-level loud'), /^2 .*debug/s)
    assert.match(await balsa(node, 'log-level info --node n9'), /^2 .*unknown node n9: expected one of n1/)
    const ask = (level: string, id: string) =>
      callLogLevel({ level, node: id }, { endpoints: [node.clientAddress], timeoutMs: 30_000 })
    await assert.rejects(ask('loud', ''), { code: 'INVALID_ARGUMENT' })
    await assert.rejects(ask('info', 'n9'), /wrong node: this is n1/)
    for (const line of ['user add root long-password', 'user add web long-password', 'auth enable'])
      assert.match(await balsa(node, line), /^0/)
    await assert.rejects(ask('info', ''), { code: 'UNAUTHENTICATED' })
    assert.match(
      await balsa(node, 'log-level info', { BALSA_USER: 'web:long-password' }),
      /^[1-9].*needs the root role/,
    )
    assert.equal(
      await balsa(node, 'log-level fatal', { BALSA_USER: 'root:long-password' }),
      '0 n1 fatal (was silent)\n',
    )
  })

  it('uses the endpoints if the advertised address does not work, and fails if none does', async () => {
    const advertise = `127.0.0.1:${(await reservePorts(1))[0]}`
    await using node = await startLiveNode({ advertise })
    assert.equal(await balsa(node, 'log-level'), '0 n1 silent\n')
    assert.match(await balsa({ clientAddress: advertise }, 'log-level'), /^3 .*failed \(unreachable/)
  })
})
