import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { it } from 'node:test'
import { WINE_DEFECTS } from '../../campaigns/wine/defects.ts'

it("lists only existing tests under Wine's defects", () => {
  for (const test of WINE_DEFECTS.flatMap(({ tests }) => tests)) {
    const [file, ...names] = test.split(/: ?| › /)
    const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8')
    for (const name of names) assert.ok(source.includes(name), test)
  }
})
