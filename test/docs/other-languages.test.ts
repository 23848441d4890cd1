// The campaign `languages` runs the examples, and the page's other code.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { blocksUnder } from '../../campaigns/languages/manual.ts'

describe('the page on other languages', () => {
  for (const [heading, language, file] of [
    ['Retries', 'json', 'service-config.json'],
    ['Sessions', 'python', 'python/counter.py'],
  ] as const)
    it(`quotes examples/${file} exactly`, () => {
      const text = readFileSync(new URL(`../../examples/${file}`, import.meta.url), 'utf8')
      assert.deepEqual(blocksUnder(heading, language), [text])
    })
})
