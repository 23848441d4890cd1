import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import { archiveOf } from '../../../src/health/progress.ts'
import { setArchive } from '../../../src/client/admin/operator-call.ts'
import { TestCluster } from '../../support/cluster.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

it(
  'the archive has each write once, even if a deposed leader resumes and all nodes crash',
  needs('posix'),
  async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client({ timeoutMs: 60_000 })
    const request = { location: temporaryDirectory(), lagMs: 100, keepMs: 0 }
    const options = { endpoints: cluster.nodes.map(({ clientAddress }) => clientAddress), timeoutMs: 30_000 }
    const { location, folder } = await cluster.until('the start', () =>
      setArchive(request, options).catch(() => undefined),
    )
    const archived = (revision: number) =>
      cluster.until(`revision ${revision} in the archive`, async () => {
        const status = archiveOf(await client.status({ timeoutMs: 500 }))
        return status !== undefined && status.baseAtMs > 0 && status.revision >= revision
      })
    const { revision: from } = await client.put('first', '')
    await archived(from)

    const written: string[] = []
    let last = from
    async function write(): Promise<void> {
      for (let i = 0; i < 30; i++) {
        const key = `k${written.length}`
        last = (await client.put(key, 'v')).revision
        written.push(`${last} ${key}`)
      }
    }
    await write()
    const sleeper = await cluster.leader()
    await write()
    sleeper.signal('SIGSTOP')
    await write()
    await archived(last)
    sleeper.signal('SIGCONT')
    await write()
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    for (const node of cluster.nodes) node.start()
    await write()
    await archived(last)

    const found: string[] = []
    for await (const { revision, changes } of new Archive(await openStore(location), folder).records(
      from,
      last,
    ))
      for (const { key } of changes) found.push(`${revision} ${Buffer.from(key).toString()}`)
    assert.deepEqual(found, written)
  },
)
