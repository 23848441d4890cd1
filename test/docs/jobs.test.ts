import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { jobsUnder } from '../support/jobs-under.ts'

it('each example in docs/jobs.md runs its job once', async (t) => {
  const text = await readFile(new URL('../../docs/jobs.md', import.meta.url), 'utf8')
  const blocks = Array.from(text.matchAll(/^```ts\n(.*?)^```$/gms), ([, code]) => `{\n${code}}`)
  const dir = temporaryDirectory()
  const path = join(dir, 'examples.mjs')
  await writeFile(path, `export async function run({ client, migrate, console }) {${blocks.join('\n')}}`)
  const { run } = (await import(pathToFileURL(path).href)) as { run: (scope: object) => Promise<void> }
  await using cluster = await LiveCluster.start(join(dir, 'data'), 1, 'examples')
  const [migrate, log] = [t.mock.fn(), t.mock.fn()]
  for (let i = 0; i < 2; i++) await run({ client: cluster.client, migrate, console: { log } })
  assert.deepEqual([migrate.mock.callCount(), log.mock.callCount()], [1, 2])
  const [migration] = await jobsUnder(cluster.client, 'migrations/')
  assert.deepEqual([migration?.state, migration?.lease], ['done', undefined])
})
