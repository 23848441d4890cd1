import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient, type Entry } from '../../../src/index.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { type Flags, TestCluster } from '../../support/cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { ClusterCertificates } from '../support/tls.ts'

const PREFIX = { prefix: 'a/' }

const endpointsOf = ({ nodes }: TestCluster): string =>
  nodes.map(({ clientAddress }) => clientAddress).join(',')
const run = (cluster: TestCluster, ...words: string[]) => balsa(...words, '--endpoints', endpointsOf(cluster))

function startStandby(nodes: number, flags: Flags = {}): Promise<TestCluster> {
  return TestCluster.start({ nodes, electionMs: 1500, flags: { '--cluster-name': 'standby', ...flags } })
}

async function succeeds(command: ReturnType<typeof balsa>): Promise<void> {
  const { exitCode, errors } = await command
  assert.equal(exitCode, 0, errors)
}

async function fails(command: ReturnType<typeof balsa>, why: RegExp): Promise<void> {
  const { exitCode, errors } = await command
  assert.notEqual(exitCode, 0)
  assert.match(errors, why)
}

function follow(standby: TestCluster, source: TestCluster): ReturnType<typeof balsa> {
  return run(standby, 'follow', endpointsOf(source), '--prefix', PREFIX.prefix)
}

async function reaches(standby: TestCluster, { revision }: { revision: number }): Promise<void> {
  await standby.until(`revision ${revision}`, async () =>
    (await standby.statuses()).some(({ follow }) => follow?.copying === false && follow.revision >= revision),
  )
}

async function entriesOf(client: BalsaClient, range = { prefix: '' }): Promise<Entry[]> {
  const entries = []
  for await (const entry of client.scan(range)) entries.push(entry)
  return entries
}

async function changesUntilEnd(client: BalsaClient, fromRevision: number): Promise<unknown[]> {
  const changes = []
  for await (const change of client.watch(PREFIX, { fromRevision })) {
    changes.push(change)
    if (change.keyText === 'a/end') break
  }
  return changes
}

describe('a standby', { timeout: 240_000 }, () => {
  it('neither loses nor repeats a change while leaders are killed on both sides', async () => {
    await using source = await TestCluster.start()
    await using standby = await startStandby(3, { '--audit': 'on' })
    const [there, here] = [source.client({ timeoutMs: 60_000 }), standby.client({ timeoutMs: 60_000 })]
    const first = await there.putMany(Array.from({ length: 5000 }, (_, i) => [`a/${i}`, 'old'] as const))
    await succeeds(follow(standby, source))
    await reaches(standby, first)
    const watched = Promise.all([there, here].map((client) => changesUntilEnd(client, first.revision + 1)))
    let isOver = false
    const load = async (): Promise<void> => {
      for (let i = 0; !isOver; i++) {
        await Promise.all([
          there.put(`a/${i % 50}`, `${i}`),
          there.put('outside', `${i}`),
          there.put(`a/brief/${i % 7}`, '', { ttlMs: 1000 }),
          there.transaction({ then: [{ delete: { key: `a/${(i * 7) % 500}` } }] }),
        ])
      }
    }
    const kills = async (): Promise<void> => {
      for (const cluster of [standby, source, standby, source]) {
        const leader = await cluster.leader()
        await leader.kill()
        await reaches(standby, await there.put('a/mark', ''))
        leader.start()
      }
    }
    await Promise.all([load(), kills().finally(() => (isOver = true))])
    await there.deleteRange({ prefix: 'a/brief/' })
    await there.deleteRange({ from: 'a/2', to: 'a/5' })
    await there.put('a/end', '')
    const [made, arrived] = await watched
    assert.deepEqual(arrived, made)
    assert.deepEqual(await entriesOf(here), await entriesOf(there, PREFIX))
    await standby.until('leases to end', async () => (await here.leases()).length === 0)
    await standby.converged()
  })

  it('is read-only and keeps leases until it is promoted', async () => {
    await using source = await TestCluster.start({ nodes: 1 })
    await using standby = await startStandby(1, { '--write-mode': 'nilext' })
    const [there, here] = [source.client(), standby.client()]
    const lease = await there.lease({ ttlMs: 8000 })
    const last = await there.put('a/held', '', { leaseId: lease.id })
    await fails(follow(standby, standby), /is this cluster/)
    await fails(follow(source, standby), /has already been written to/)
    await fails(run(standby, 'follow', '--promote'), /is not a standby/)
    await succeeds(follow(standby, source))
    await reaches(standby, last)
    await source.nodes[0]!.kill()

    const readOnly = { code: 'PERMISSION_DENIED', reason: 'READ_ONLY' }
    await assert.rejects(here.put('a/b', ''), readOnly)
    await assert.rejects(here.put('a/b', '', { fast: true }), readOnly)
    await assert.rejects(here.deleteRange(PREFIX), readOnly)
    const url = `http://${endpointsOf(standby)}`
    const byEtcd = await fetch(`${url}/v3/kv/put`, { method: 'POST', body: '{"key":"YQ=="}' })
    assert.match(await byEtcd.text(), /read-only/)

    await standby.until('a stall that outlasts the lease', async () =>
      (await standby.statuses()).some(({ follow }) => follow?.error && follow.lagMs > 9000),
    )
    assert.match(await (await fetch(`${url}/metrics`)).text(), /^balsa_follow_failing 1$/m)
    assert.equal((await run(standby, 'follow')).exitCode, 3)
    assert.equal((await here.get('a/held'))?.lease, lease.id)
    const expiry = here
      .watch(PREFIX, { fromRevision: last.revision + 1 })
      .byRevision()
      .next()
    await succeeds(run(standby, 'follow', '--promote'))
    assert.equal((await expiry).done, false)
    assert.ok((await here.put('a/own', '')).revision > 2 ** 40)
    await standby.nodes[0]!.stop()
    standby.nodes[0]!.start()
    await standby.leader()
    assert.deepEqual(
      (await entriesOf(here)).map(({ keyText }) => keyText),
      ['a/own'],
    )
  })

  it('keeps an archive with no gap at its promotion', async () => {
    await using source = await TestCluster.start({ nodes: 1 })
    await using standby = await startStandby(1)
    const there = source.client()
    const archived = ({ revision }: { revision: number }) =>
      standby.until(`the archive to have revision ${revision}`, async () =>
        (await standby.statuses()).some(({ archive }) => archive?.baseAtMs && archive.revision >= revision),
      )
    await succeeds(follow(standby, source))
    await succeeds(run(standby, 'archive', 'start', temporaryDirectory(), '--archive-lag', '200ms'))
    await archived(await there.put('a/first', ''))
    await there.put('outside', '')
    await archived(await there.put('a/second', ''))
    await succeeds(run(standby, 'follow', '--promote'))
    await archived(await standby.client().put('a/own', ''))
    await succeeds(run(standby, 'archive', 'verify'))
  })

  it('copies a compacted source again, and follows a restored one unless that has lost changes', async () => {
    await using source = await TestCluster.start({ nodes: 1 })
    await using standby = await startStandby(1)
    const [there, here] = [source.client(), standby.client()]
    await succeeds(follow(standby, source))
    for (const key of ['a/changed', 'a/gone', 'a/same']) await reaches(standby, await there.put(key, 'old'))
    await standby.nodes[0]!.kill()
    await there.delete('a/gone')
    await there.put('a/changed', 'new')
    const last = await there.put('a/new', '')
    await there.compact(last.revision)
    standby.nodes[0]!.start()
    await reaches(standby, last)
    assert.deepEqual(await entriesOf(here), await entriesOf(there))

    const folder = temporaryDirectory()
    const restoreAfter = async (name: string, meanwhile?: () => Promise<void>): Promise<void> => {
      const [node, file] = [source.nodes[0]!, join(folder, name)]
      await succeeds(run(source, 'backup', file))
      await meanwhile?.()
      await node.kill()
      await rm(node.dataDir, { recursive: true })
      await succeeds(
        balsa(
          'restore',
          file,
          '--data',
          node.dataDir,
          '--node',
          'n1',
          '--members',
          'n1',
          '--cluster-name',
          name,
        ),
      )
      node.start({ '--cluster-name': name })
      await source.leader()
    }
    await restoreAfter('second')
    await reaches(standby, await source.client().put('a/restored', ''))
    await restoreAfter('third', async () => reaches(standby, await source.client().put('a/lost', 'kept')))
    await standby.until('a stall', async () =>
      (await standby.statuses()).some(({ follow }) => follow?.error.includes('keeps its data')),
    )
    assert.equal((await here.get('a/lost'))?.text(), 'kept')
  })

  it('logs in to a source with TLS, as a user who may only read the prefix', async () => {
    const { flags, authority, dir } = await ClusterCertificates.create()
    await using source = await TestCluster.start({ nodes: 1, flags, tls: { ca: authority.ca } })
    const there = source.client()
    const last = await there.put('a/secret', 'x', { ttlMs: 600_000 })
    await there.changeAccessControl({ action: 'addUser', user: 'root', password: 'of root' })
    await there.changeAccessControl({ action: 'grantRole', user: 'root', role: 'root' })
    await there.changeAccessControl({ action: 'addUser', user: 'west', password: 'sesame' })
    await there.changeAccessControl({ action: 'addRole', role: 'reader' })
    await there.changeAccessControl({ action: 'grantPermission', role: 'reader', range: PREFIX, read: true })
    await there.changeAccessControl({ action: 'grantRole', user: 'west', role: 'reader' })
    await there.changeAccessControl({ action: 'enable' })
    const file = join(dir, 'password')
    await writeFile(file, 'wrong\n')
    await using standby = await startStandby(1, {
      '--follow-tls-ca': flags['--tls-ca']!,
      '--follow-user': 'west',
      '--follow-password-file': file,
    })
    await fails(follow(standby, source), /invalid user name or password.*--follow-user/s)
    await writeFile(file, 'sesame\n')
    await fails(follow(standby, source), /the source has access control/)
    await succeeds(run(standby, 'user', 'add', 'root', 'pw'))
    await succeeds(run(standby, 'auth', 'enable'))
    await succeeds(
      run(standby, 'follow', endpointsOf(source), '--prefix', PREFIX.prefix, '--user', 'root:pw'),
    )
    await reaches(standby, last)
    await using here = new BalsaClient({
      endpoints: [endpointsOf(standby)],
      login: { user: 'root', password: 'pw' },
    })
    assert.deepEqual(
      (await here.leases()).map(({ ttlMs }) => ttlMs),
      [600_000],
    )
    assert.doesNotMatch(standby.nodes[0]!.log, /sesame/)
  })
})
