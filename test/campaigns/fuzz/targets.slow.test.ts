import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { check, MAX_INPUT_BYTES, type Target } from '../../../campaigns/fuzz/target.ts'
import { TARGETS } from '../../../campaigns/fuzz/targets/index.ts'

describe('the fuzz targets', () => {
  // A seed that is rejected means that the target no longer repairs a checksum, and fuzzes only the first check.
  for (const target of TARGETS)
    it(`${target.name} accepts its seeds`, async () => {
      for (const seed of await target.seeds()) {
        assert.ok(seed.length <= MAX_INPUT_BYTES, `a seed has ${seed.length} bytes`)
        const result = target.run(Buffer.from(seed))
        assert.equal(result instanceof Promise, target.isAsync)
        await result
      }
    })

  it('report undocumented errors and large allocations', async () => {
    const run = async (parse: Target['run']): Promise<void> =>
      check({ ...TARGETS[0]!, run: parse, throws: [SyntaxError] }, Buffer.from('{'))
    await run((input) => JSON.parse(input.toString()))
    await assert.rejects(
      run((input) => input.readUInt32BE()),
      RangeError,
    )
    await assert.rejects(
      run(async (input) => input.readUInt32BE()),
      RangeError,
    )
    await assert.rejects(
      run(() => Buffer.allocUnsafe(2 ** 29)),
      /exceeded its memory/,
    )
  })
})
