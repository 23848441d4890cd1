import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { Session } from 'node:inspector/promises'
import { join, relative } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import '../../scripts/lib/erase-types.mjs'
import { LAYERS } from '../support/architecture.ts'
import type * as Live from '../support/live-cluster.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
/** Not in a bundle with this test: V8 counts by file. */
const { LiveCluster } = (await import(join(ROOT, 'test/support/live-cluster.ts'))) as typeof Live

const page = await readFile(join(ROOT, 'docs/architecture.md'), 'utf8')

/** The part of the page under a heading. */
function section(heading: string): string {
  const found = page.split(/^## /m).find((part) => part.startsWith(`${heading}\n`))
  assert.ok(found, `docs/architecture.md has no section "${heading}"`)
  return found
}

/** The rows of a section's table: their cells, without back-ticks. */
function rows(heading: string): string[][] {
  const lines = section(heading)
    .split('\n')
    .filter((line) => line.startsWith('|'))
  return lines.slice(2).map((line) =>
    line
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim().replaceAll('`', '')),
  )
}

/** The files of src in which functions ran at least `times` while `run` did: V8 counts. */
async function filesUsed(times: number, run: () => Promise<void>): Promise<string[]> {
  const inspector = new Session()
  inspector.connect()
  try {
    await inspector.post('Profiler.enable')
    await inspector.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false })
    await run()
    const { result } = await inspector.post('Profiler.takePreciseCoverage')
    const used = result.filter(({ functions }) => functions.some(({ ranges }) => ranges[0]!.count >= times))
    const paths = used.map(({ url }) => (url.startsWith('file:') ? relative(ROOT, fileURLToPath(url)) : ''))
    return paths.filter((path) => path.startsWith('src'))
  } finally {
    inspector.disconnect()
  }
}

describe('docs/architecture.md', () => {
  it('has every folder, with what it may import', () => {
    const documented = rows('Folders').map(([folder, , imports]) => [
      folder,
      imports!.split(', ').filter(Boolean),
    ])
    const real = Object.entries(LAYERS).map(([folder, { folders }]) => [folder, folders])
    assert.deepEqual(documented, real)
  })

  it('has every message of the core', async () => {
    const messages = await readFile(join(ROOT, 'src/raft/messages.ts'), 'utf8')
    const types = [...messages.matchAll(/readonly type: (.*)/g)].flatMap(([, union]) =>
      union!.split(' | ').map((type) => type.replaceAll("'", '')),
    )
    const documented = rows('Messages between nodes').map(([message]) => message)
    assert.deepEqual(documented.sort(), types.sort())
  })

  it('names files that a put passes, and every folder', async () => {
    const dir = temporaryFolder()
    // With seldom heartbeats, so that next to nothing else happens.
    const times = { heartbeatMs: '1000', electionMs: '5000' }
    await using cluster = await LiveCluster.start(dir, 3, 'followed', times)
    const { client } = cluster
    await client.put('warm', 'up')
    const puts = 200
    const used = await filesUsed(puts, async () => {
      for (let i = 0; i < puts; i++) await client.put(`k${i}`, 'v')
    })
    const [steps = ''] = section('The life of a put').split(/^\*\*A linearizable read/m)
    const links = steps.matchAll(/\]\(\.\.\/(src\/[^)]+)\)/g)
    const named = Array.from(links, ([, path]) => path!)
    const extra = named.filter((path) => !used.includes(path))
    const folders = used.map((path) => path.split('/')[1]!).filter((name) => !name.endsWith('.ts'))
    // The timers in `server` run as often as that, too, if the machine is slow enough.
    const missing = [...new Set(folders)].filter(
      (folder) => folder !== 'server' && !named.some((path) => path.startsWith(`src/${folder}/`)),
    )
    assert.deepEqual({ missing, extra }, { missing: [], extra: [] })
  })
})
