import assert from 'node:assert/strict'
import { it } from 'node:test'
import * as fc from 'fast-check'
import { ChurnMap } from '../../src/common/churn-map.ts'

it('a ChurnMap keeps the same entries and order as a Map across rebuilds', async () => {
  const changes = fc.array(fc.tuple(fc.boolean(), fc.nat(40)), { minLength: 600, maxLength: 1000 })
  const agrees = fc.property(changes, (all) => {
    const [churned, plain] = [new ChurnMap<number, number>(), new Map<number, number>()]
    for (const [value, [isSet, key]] of all.entries()) {
      if (isSet) for (const map of [churned, plain]) map.set(key, value)
      else assert.equal(churned.delete(key), plain.delete(key))
      assert.equal(churned.get(key), plain.get(key))
    }
    assert.equal(churned.size, plain.size)
    assert.deepEqual([...churned.values()], [...plain.values()])
  })
  await fc.assert(agrees, { seed: 1, numRuns: 20 })
})
