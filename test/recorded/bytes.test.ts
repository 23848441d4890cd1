import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { EXAMPLES } from './examples.ts'

/**
 * Each line has a name and hex bytes. Add lines, but never change one: released versions read and write these bytes.
 */
const RECORDED = new Map(
  readFileSync(new URL('bytes.txt', import.meta.url), 'utf8')
    .trimEnd()
    .split(/\r?\n/)
    .map((line) => line.split(' = ') as [string, string]),
)

describe('recorded bytes', () => {
  for (const { name, encode, repeat } of EXAMPLES) {
    it(`match "${name}"`, () => {
      const recorded = RECORDED.get(name)
      const encoded = Buffer.from(encode()).toString('hex')
      assert.ok(
        recorded !== undefined,
        `test/recorded/bytes.txt needs a line for what is new:\n${name} = ${encoded}`,
      )
      assert.equal(encoded, recorded, 'this version writes other bytes than released ones')
      const repeated = Buffer.from(repeat(Buffer.from(recorded, 'hex'))).toString('hex')
      assert.equal(repeated, recorded, 'this version reads something else from them')
    })
  }

  it('are all still tested', () => {
    const names = new Set(EXAMPLES.map(({ name }) => name))
    assert.deepEqual(
      [...RECORDED.keys()].filter((name) => !names.has(name)),
      [],
    )
    assert.equal(names.size, EXAMPLES.length)
  })
})
