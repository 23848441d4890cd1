import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { it } from 'node:test'
import { NEWEST_LEVEL, OLDEST_LEVEL } from '../../src/wire/feature-level.ts'
import { oldestReleaseAt } from '../../src/health/releases.ts'

it('the oldest release for a feature level agrees with the table in the manual', () => {
  const manual = readFileSync(new URL('../../docs/upgrade.md', import.meta.url), 'utf8')
  const rows = [...manual.matchAll(/^\| (\d+\.\d+\.\d+)[^|]*\| +(\d+) \|$/gm)]
  assert.equal(Number(rows[0]![2]), NEWEST_LEVEL)
  for (const [, release, level] of rows) {
    assert.equal(oldestReleaseAt(Number(level)), release)
    assert.notEqual(oldestReleaseAt(Number(level) + 1), release)
  }
})

it('no release is named for a level at which no cluster stays', () => {
  for (let level = 0; level < OLDEST_LEVEL; level++) assert.equal(oldestReleaseAt(level), undefined)
})
