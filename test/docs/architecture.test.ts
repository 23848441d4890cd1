import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { LAYERS } from '../../.dependency-cruiser.mjs'
import { Priority, TURN_LIMITS_MS } from '../../src/common/scheduler.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))

const page = await readFile(join(ROOT, 'docs/architecture.md'), 'utf8')

/** The section under a heading. */
function section(heading: string): string {
  const found = page.split(/^## /m).find((part) => part.startsWith(`${heading}\n`))
  assert.ok(found, `docs/architecture.md has no section "${heading}"`)
  return found
}

/** The rows of a section's table, as cells without backticks. */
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

describe('docs/architecture.md', () => {
  it('shows every directory above those that it may import', () => {
    const layers = section('Directories').split('\n')
    const layerOf = (path: string): number =>
      layers.findIndex((line) => new RegExp(`^│.* ${path.split('/')[0]}: `).test(line))
    for (const [directory, imports] of Object.entries(LAYERS)) {
      assert.ok(layerOf(directory) >= 0, directory)
      for (const other of imports.filter((each) => !each.startsWith('tools/')))
        assert.ok(layerOf(other) > layerOf(directory), `${directory} imports ${other}`)
    }
  })

  it("lists the scheduler's priorities with their shares", () => {
    const shares = Object.entries(Priority).map(([name, priority]) => [
      name,
      `${TURN_LIMITS_MS[priority]! - (TURN_LIMITS_MS[priority - 1] ?? 0)} ms`,
    ])
    assert.deepEqual(
      rows('Overload').map(([name, , share]) => [name, share]),
      shares,
    )
  })

  it('lists every message of the core', async () => {
    const messages = await readFile(join(ROOT, 'src/raft/messages.ts'), 'utf8')
    const types = [...messages.matchAll(/readonly type: (.*)/g)].flatMap(([, union]) =>
      union!.split(' | ').map((type) => type.replaceAll("'", '')),
    )
    const documented = rows('Messages between nodes').map(([message]) => message)
    assert.deepEqual(documented.sort(), types.sort())
  })
})
