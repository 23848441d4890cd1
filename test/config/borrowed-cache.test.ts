import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { GIB, MIB } from '../../src/common/units.ts'
import { type ConfigSources, resolveConfig } from '../../src/config/config.ts'
import { lendableBytes } from '../../src/config/memory.ts'

function borrowed(sources: ConfigSources): number {
  return resolveConfig({ memoryBytes: 4 * GIB, ...sources }).config.borrowedCacheBytes ?? 0
}

describe('the cache borrows no memory', () => {
  it('if its size is set, or the limit is unknown', () => {
    assert.ok(borrowed({}) > 0)
    assert.equal(borrowed({ flags: { cacheBytes: '32MiB' } }), 0)
    assert.equal(borrowed({ env: { BALSA_CACHE_BYTES: '32MiB' } }), 0)
    assert.equal(borrowed({ file: { path: 'balsa.json', content: { cacheBytes: '32MiB' } } }), 0)
    assert.equal(borrowed({ memoryBytes: Infinity }), 0)
  })

  it('on a small node, or beside a large index', () => {
    assert.ok(lendableBytes(4 * GIB, MIB) > 0)
    assert.equal(lendableBytes(256 * MIB, 0), 0)
    assert.equal(lendableBytes(4 * GIB, GIB / 2), 0)
  })
})
