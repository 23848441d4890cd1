import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { sbomOf } from '../../scripts/release/contents.mjs'

const ROOT = join(import.meta.dirname, '../..')

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8')

const PAGE = read('docs/workarounds.md')

const ROWS = PAGE.split('\n')
  .filter((line) => /^\| (?!Workaround |-)/.test(line))
  .map((line) =>
    line
      .slice(1, -1)
      .split('|')
      .map((cell) => cell.trim()),
  )

describe('docs/workarounds.md', () => {
  it('has a row for each file in src/workarounds', () => {
    const files = readdirSync(join(ROOT, 'src/workarounds'), { recursive: true, encoding: 'utf8' })
    const hasRow = (file: string): boolean => ROWS.some(([name]) => name!.includes(`src/workarounds/${file}`))
    assert.deepEqual(
      files.filter((file) => !hasRow(file)),
      [],
    )
  })

  it('fills every column', () => {
    for (const table of PAGE.match(/(?:^\|.*\n)+/gm)!) {
      const [header, ...rows] = table.trim().split('\n')
      const filledCells = (line: string): number =>
        line.split('|').filter((cell) => cell.trim() !== '').length
      for (const row of rows) assert.equal(filledCells(row), filledCells(header!), row)
    }
  })

  it('names tests and scripts that exist', () => {
    for (const [, path] of PAGE.matchAll(/`((?:test|campaigns|scripts)\/[^`]+)`/g))
      assert.ok(existsSync(join(ROOT, path!)), path)
  })

  it('is right that the AWS SDK is pinned', () => {
    const versions = Array.from(read('package.json').matchAll(/"@(?:aws-sdk|smithy)\/.*": "(.*)"/g))
    assert.ok(versions.length > 0)
    for (const [line, version] of versions) assert.match(version!, /^\d+\.\d+\.\d+$/, line)
  })

  it('is right that the bill of materials discloses the patch of Node.js', () => {
    const billOf = (name: string): string => sbomOf([{ name, version: '1', license: 'MIT', text: '' }], '1')
    assert.match(billOf('node'), /"pedigree".*NODE_REPL_EXTERNAL_MODULE/s)
    assert.doesNotMatch(billOf('jose'), /"pedigree"/)
  })
})
