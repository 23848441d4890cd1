import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { BalsaClient } from '../../src/index.ts'
import { OLDEST_LEVEL } from '../../src/kv/feature-level.ts'
import { startNode } from '../../src/server/node.ts'
import { parseToken } from '../../src/wire/access/token.ts'
import { balsaIn, balsaOk, realWorld } from '../cli/support/balsa.ts'
import { launchMember, peersOf, serving, type Settings, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

/** Starts the first `count` members of a cluster, without waiting for a leader. */
async function launch(
  dir: string,
  count: number,
  members: number,
  settings: Settings = {},
  write: (line: string) => void = () => {},
) {
  const peers = await peersOf(members)
  const ids = Array.from({ length: count }, (_, i) => `n${i + 1}`)
  const nodes = await Promise.all(
    ids.map((id) =>
      launchMember({ id, dir: join(dir, id), peers, clusterName: 'floor' }, settings, { write }),
    ),
  )
  return {
    nodes,
    endpoints: nodes.map(({ clientAddress }) => clientAddress),
    [Symbol.asyncDispose]: async () => void (await Promise.all(nodes.map((node) => node.kill()))),
  }
}

describe('a new cluster', () => {
  for (const count of [1, 3])
    it(`of ${count} accepts the writes that were sent before its first election, in order`, async () => {
      await using cluster = await launch(temporaryDirectory(), count, count)
      await using client = new BalsaClient({ endpoints: cluster.endpoints, timeoutMs: 30_000 })
      await Promise.all([client.put('count', '1'), client.increment('count', 2)])
      assert.equal((await client.get('count'))?.text(), '3')
    })
})

describe('a restored cluster with a member down', () => {
  const login = { user: 'root', password: 'pw' }

  async function restore(source: string, ...flags: string[]): Promise<string> {
    const dir = join(temporaryDirectory(), 'new')
    await balsaOk('restore', source, ...flags, '--dir', dir, '--cluster-name', 'floor')
    return dir
  }

  it('has counters and signed tokens, although an etcd snapshot starts it at level 6', async () => {
    const snapshot = join(temporaryDirectory(), 'snapshot.db')
    {
      await using source = await startLiveNode()
      await balsaOk('put', 'count', '1', '--endpoints', source.clientAddress)
      await balsaOk('backup', snapshot, '--format', 'etcd', '--endpoints', source.clientAddress)
    }
    await using majority = await launch(await restore(snapshot), 2, 3)
    const options = { endpoints: majority.endpoints, timeoutMs: 30_000 }
    await using anybody = new BalsaClient(options)
    await anybody.increment('count', 2)
    await anybody.changeAccessControl({ action: 'addUser', ...login })
    await anybody.changeAccessControl({ action: 'enable' })
    await using root = new BalsaClient({ ...options, login })
    const { token } = await root.issueToken()
    assert.equal(parseToken(token)?.signature.length, 64)
    await using bearer = new BalsaClient({ ...options, login: { token } })
    assert.equal((await bearer.get('count'))?.text(), '3')
    await serving(majority.nodes, OLDEST_LEVEL)
  })

  it('tells 0.7.0 by itself to refuse unsigned tokens, if its backup has passwords from before signatures', async () => {
    const backup = join(temporaryDirectory(), 'backup')
    const recorded = new URL('../recorded/release-0a3e9326/backup.gz', import.meta.url)
    writeFileSync(backup, gunzipSync(readFileSync(recorded)))
    const dir = await restore(backup, '--root-password', login.password)
    const lines: string[] = []
    await using _majority = await launch(dir, 2, 3, { audit: 'on' }, (line) => void lines.push(line))
    const hasApplied = (id: string): boolean =>
      lines.some((line) => line.includes(`"node":"${id}"`) && line.includes('"action":"refuseOldTokens"'))
    await until('the entry', () => ['n1', 'n2'].every(hasApplied), { evidence: () => lines.join('') })
  })
})

describe('--max-feature-level', () => {
  it('below the oldest level exits with 2, before the directory is created or opened', async () => {
    const [missing, empty] = [join(temporaryDirectory(), 'data'), temporaryDirectory()]
    for (let level = 1; level < OLDEST_LEVEL; level++)
      for (const data of [missing, empty]) {
        const { exitCode, errors } = await balsaIn(
          realWorld({ startNode }),
          ...['serve', '--data', data, '--listen', '127.0.0.1:0', '--peer-listen', '127.0.0.1:0'],
          ...['--max-feature-level', `${level}`],
        )
        assert.equal(exitCode, 2, errors)
        assert.match(errors, new RegExp(`is ${level}, but .* only at level 18 or higher: remove the setting`))
      }
    assert.deepEqual([existsSync(missing), readdirSync(empty)], [false, []])
  })

  it('can be the oldest level', async () => {
    await using node = await startLiveNode({ maxFeatureLevel: `${OLDEST_LEVEL}` })
    assert.equal(node.probe!().clusterLevel, OLDEST_LEVEL)
  })
})
