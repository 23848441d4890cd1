import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { filesOf, git } from '../../scripts/checks/change.mjs'
import { ROOT } from '../../scripts/checks/needs.mjs'

const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

function rowsOf(heading: string): string[] {
  const section = read('CONTRIBUTING.md')
    .split('\n## ')
    .find((text) => text.startsWith(`${heading}\n`))!
  return Array.from(section.matchAll(/^\| `([^`/]+)`/gm), ([, name]) => name!).sort()
}

describe('CONTRIBUTING.md', () => {
  it('explains every npm script', () => {
    const { scripts } = JSON.parse(read('package.json')) as { scripts: object }
    assert.deepEqual(rowsOf('Scripts'), Object.keys(scripts).sort())
  })

  it('explains every directory', () => {
    const tracked = git(ROOT, ['ls-files', '-z'])?.split('\0') ?? filesOf(ROOT)
    const directories = new Set(tracked.flatMap((file) => /^[^/]+(?=\/)/.exec(file) ?? []))
    assert.deepEqual(rowsOf('Directories'), [...directories].sort())
  })
})
