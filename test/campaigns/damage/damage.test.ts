import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { runCampaign } from '../../../campaigns/damage/campaign.ts'
import { FILE_CLASSES } from '../../../campaigns/damage/corruption.ts'
import { lastLine } from '../../../campaigns/damage/report.ts'

describe('random corruption', () => {
  for (const layout of ['single', 'segments'] as const)
    it(`is either rejected before the node serves, or has no effect: ${layout}`, async () => {
      const outcomes = await runCampaign({ seed: 1, count: 30, layout })
      const missed = outcomes.filter(({ verdict }) => verdict === 'missed')
      assert.deepEqual(missed, [])
      assert.match(lastLine(outcomes), /^corruptions: 30, detected: \d\d, harmless: \d+, missed: 0$/)
      const damaged = new Set(outcomes.map(({ fileClass }) => fileClass))
      assert.deepEqual(
        Object.keys(FILE_CLASSES).filter((name) => !damaged.has(name)),
        layout === 'single' ? ['segment WAL', 'segment tables', 'catalog'] : [],
      )
    })
})
