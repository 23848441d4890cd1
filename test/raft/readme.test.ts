import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path'
import { describe, it } from 'node:test'

const DIR = join(import.meta.dirname, '../../src/raft')
const README = readFileSync(join(DIR, 'README.md'), 'utf8')
const listed = [...README.matchAll(/^\| \[([\w./-]+)\]\(([\w./-]+)\)/gm)].map((match) => normalize(match[2]!))

describe("the core's README", () => {
  it('lists every file in the directory once', () => {
    const files = readdirSync(DIR, { recursive: true, encoding: 'utf8' }).filter((file) =>
      file.endsWith('.ts'),
    )
    assert.deepEqual([...listed].sort(), files.sort())
  })

  it('lists each file after its dependencies', () => {
    for (const [place, file] of listed.entries()) {
      const source = readFileSync(join(DIR, file), 'utf8')
      for (const [, path] of source.matchAll(/^import (?!type).* from '(\.[\w./-]+)'$/gm)) {
        const needed = join(dirname(file), path!)
        assert.ok(listed.includes(needed) && listed.indexOf(needed) < place, `${file} needs ${needed}`)
      }
    }
  })
})
