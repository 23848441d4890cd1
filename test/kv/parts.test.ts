import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import {
  type Meta,
  decodeMeta,
  encodeMeta,
  keyNumber,
  META_KEY,
  numberedKey,
  Prefix,
  sealedRecord,
} from '../../src/kv/layout.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { SetHash } from '../../src/kv/set-hash.ts'

describe('records', () => {
  it('numbered keys sort numerically', () => {
    const numbers = [0, 1, 255, 256, 2 ** 32 - 1, 2 ** 32, 2 ** 40 + 5, Number.MAX_SAFE_INTEGER]
    const keys = numbers.map((number) => numberedKey(Prefix.Session, number))
    assert.deepEqual(keys.map(keyNumber), numbers)
    assert.deepEqual(
      [...keys].sort((a, b) => a.compare(b)),
      keys,
    )
  })

  it('for changes sort last, so that LevelDB does not merge the others with each new one', () => {
    assert.equal(Math.max(...Object.values(Prefix)), Prefix.Row)
  })

  it('in another format are refused as such, not as repairable damage', () => {
    const older = sealedRecord(META_KEY, Buffer.from([0x08, 2]))
    assert.throws(
      () => decodeMeta(older),
      /has format version 2, .* reads version 5\. Use the version of Balsa that wrote it$/,
    )
    assert.throws(
      () => decodeMeta(older),
      (error: Error) => !error.message.includes('balsa recover'),
    )
    const newer = sealedRecord(META_KEY, Buffer.from([0x08, 99]))
    assert.throws(() => decodeMeta(newer), /has format version 99, .* Use the version of Balsa that wrote it/)
  })

  it('the metadata record round-trips', () => {
    const meta = {
      applied: { index: 2 ** 40, term: 7, checksum: 0xffff_fffe },
      revision: 2 ** 39,
      compactedRevision: 3,
      clusterTimeMs: 2 ** 41,
      keysHash: 2n ** 64n - 1n,
      sessionsHash: 1n,
      leasesHash: 2n ** 63n,
      timesHash: 5n,
      lastStamp: { revision: 7, timeMs: 1_800_000_000_000, isExpired: true },
      historyBytes: 2 ** 45,
      lastRow: 2 ** 40 + 1,
      rows: 2 ** 28,
      marks: [
        { clusterTimeMs: 0, revision: 0, historyBytes: 0 },
        { clusterTimeMs: 2 ** 40, revision: 2 ** 38, historyBytes: 2 ** 44 },
      ],
      configuration: { index: 2 ** 33, configuration: configurationOf(['n1', 'n2'], ['n3']) },
      featureLevel: 1,
      accessControl: AccessControl.NONE,
      archiveAndStandby: {
        archive: undefined,
        following: undefined,
        sparseUpTo: 2 ** 36,
        events: { count: 9, bytes: 900, trimmed: 2, trimmedBytes: 200, hasOlder: true },
      },
      lineage: new Lineage([
        { clusterId: Uint8Array.of(1, 2), lastRevision: 2 ** 37, firstRevision: 2 ** 38 },
      ]),
    }
    const { format, ...read } = decodeMeta(encodeMeta(meta)) as Meta & { format: number }
    assert.equal(format, 5)
    assert.deepEqual(read, meta)
  })
})

describe('the set hash', () => {
  type Element = [number, number, number, number, number, number]
  const uint32 = fc.integer({ min: 0, max: 0xffff_ffff })
  const element: fc.Arbitrary<Element> = fc.tuple(
    fc.nat(3),
    uint32,
    fc.maxSafeNat(),
    fc.maxSafeNat(),
    fc.nat(9),
    fc.nat(9),
  )

  it('is order-independent, and removal leaves no trace', async () => {
    await fc.assert(
      fc.property(fc.array(element), fc.array(element), (kept, gone) => {
        const one = new SetHash()
        for (const each of kept) one.add(...each)
        const other = new SetHash()
        for (const each of gone) other.add(...each)
        for (const each of [...kept].reverse()) other.add(...each)
        for (const each of gone) other.subtract(...each)
        assert.equal(other.value, one.value)
        assert.equal(new SetHash(one.value).value, one.value)
      }),
      { seed: 2 },
    )
  })

  it('distinguishes elements by every bit of each part', () => {
    const seen = new Set<bigint>()
    let count = 0
    const base: Element = [1, 0x1234_5678, 5, 6, 7, 8]
    for (let part = 0; part < 6; part++) {
      const bits = part === 0 ? 3 : part === 1 ? 32 : 53
      for (let bit = 0; bit < bits; bit++) {
        const changed: Element = [...base]
        const mask = 2 ** bit
        changed[part] = Math.floor(base[part]! / mask) % 2 === 1 ? base[part]! - mask : base[part]! + mask
        const hash = new SetHash()
        hash.add(...changed)
        // Both lanes matter: neither half may collide among so few elements.
        seen.add(hash.value >> 32n).add((hash.value & 0xffff_ffffn) + 2n ** 40n)
        count += 2
      }
    }
    assert.equal(seen.size, count)
  })
})
