import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { resolveConfig } from '../../../src/config/config.ts'
import { HistoryLimit } from '../../../src/replica/state/history-limit.ts'

const MIB = 1024 * 1024
const GIB = 1024 * MIB

/** Returns the limit for these settings and disk sizes, and the warnings that it logs. */
function limitOf(flags: Record<string, string>, ...disks: number[]) {
  const warnings: string[] = []
  const logger = { warn: (_fields: unknown, message?: string): void => void warnings.push(message ?? '') }
  const { config } = resolveConfig({ flags, env: {} })
  const state = { isLow: false }
  const parts = { disks: () => disks, isLow: () => state.isLow, logger }
  return { limit: new HistoryLimit(config, parts), warnings, state }
}

describe('the history limit', () => {
  it('is a tenth of the smallest disk, up to 1 GiB, and 64 MiB of index, regardless of age', () => {
    const kept = { historyRevisions: Infinity, historyMs: Infinity, maxIndexBytes: 64 * MIB }
    for (const [disks, maxHistoryBytes] of [
      [[500 * GIB, 5 * GIB, 20 * GIB], 512 * MIB],
      [[500 * GIB], GIB],
      [[], GIB],
    ] as const)
      assert.deepEqual(limitOf({}, ...disks).limit.policy, { ...kept, maxHistoryBytes })
  })

  it('can be configured, and the index memory grows with it', () => {
    const { limit } = limitOf({ maxHistoryBytes: '5GiB' }, GIB)
    const forEver = { historyRevisions: Infinity, historyMs: Infinity }
    assert.deepEqual(limit.policy, { ...forEver, maxHistoryBytes: 5 * GIB, maxIndexBytes: 320 * MIB })
    const released = { historyRevisions: 10_000, historyMs: 300_000, maxHistoryBytes: 512 * MIB }
    for (const [name, value] of [
      ['historyRevisions', 20_000],
      ['historyMs', 60_000],
    ] as const) {
      const { policy } = limitOf({ [name]: `${value}` }, GIB).limit
      assert.deepEqual(policy, { ...released, [name]: value, maxIndexBytes: Infinity })
    }
  })

  it('is five minutes and 10,000 revisions while a disk is nearly full, so that deleting keys frees space', () => {
    for (const flags of [{}, { maxHistoryBytes: '5GiB' }] as Record<string, string>[]) {
      const { limit, state } = limitOf(flags, 500 * GIB)
      const usual = limit.policy
      state.isLow = true
      assert.deepEqual(limit.policy, { ...usual, historyRevisions: 10_000, historyMs: 300_000 })
    }
    const { limit, state } = limitOf({ historyMs: '600000' }, 500 * GIB)
    state.isLow = true
    assert.equal(limit.policy.historyMs, 600_000)
  })

  it('is logged once, before any history is discarded', () => {
    const { limit, warnings } = limitOf({}, 10 * GIB)
    const use = { bytes: 900 * MIB, indexBytes: 0, nextRevision: 77 }
    assert.ok(Math.abs(limit.usedRatio(use) - 0.879) < 0.001)
    limit.check(use)
    assert.deepEqual(warnings, [])
    for (let i = 0; i < 2; i++) limit.check({ ...use, indexBytes: 60 * MIB })
    assert.equal(warnings.length, 1)
    assert.match(warnings[0]!, /revisions before 77 will be discarded first.*--max-history-bytes/)
    const asked = limitOf({ historyMs: '60000' }, 10 * GIB)
    asked.limit.check({ ...use, bytes: 510 * MIB })
    assert.deepEqual(asked.warnings, [], 'somebody wants old history to go')
  })
})
