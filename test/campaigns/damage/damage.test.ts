import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { runCampaign } from '../../../campaigns/damage/campaign.ts'
import { FILE_CLASSES } from '../../../campaigns/damage/corruption.ts'
import { lastLine } from '../../../campaigns/damage/report.ts'

describe('random corruption', () => {
  it('is either rejected before the node serves, or has no effect', async () => {
    const count = 3 * Object.keys(FILE_CLASSES).length
    const outcomes = await runCampaign({ seed: 1, count })
    const missed = outcomes.filter(({ verdict }) => verdict === 'missed')
    assert.deepEqual(missed, [])
    assert.match(lastLine(outcomes), /^corruptions: 30, detected: \d\d, harmless: \d+, missed: 0$/)
  })
})
