import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Timeline } from '../../../src/backup/archive/reader/timeline.ts'
import {
  archiveOf,
  describeStory,
  examine,
  type Outcome,
  questionsOf,
  storyOf,
} from './generated-archives.ts'

/** For a longer run: BALSA_TEST_ARCHIVES=10000 npm test -- generated-times --timeout 600 */
const ARCHIVES = Number(process.env.BALSA_TEST_ARCHIVES ?? 300)

/** Each of these once showed a fault that the first 300 do not. */
const RARE_SEEDS = [321, 408, 521, 2396, 2448, 3452, 6318]

const seeds = (count: number): number[] => Array.from({ length: count }, (_, i) => i + 1)

describe('a time in a generated archive', () => {
  it('leads to the true revision, to a warning that covers it, or to a gap', async () => {
    const counts: Record<Outcome, number> = { exact: 0, warned: 0, refused: 0, unrecognizable: 0 }
    for (const seed of new Set([...seeds(ARCHIVES), ...RARE_SEEDS])) {
      const story = storyOf(seed)
      const { outcomes, problems } = await examine(story)
      assert.deepEqual(problems, [], `seed ${seed}: ${problems.join('; ')}\n${describeStory(story)}`)
      for (const outcome of outcomes) counts[outcome]++
    }
    // Most of the times are next to a jump or a gap. Even so, neither warnings nor the exemption may take over.
    assert.ok(counts.exact > counts.warned + counts.unrecognizable, JSON.stringify(counts))
    assert.ok(counts.warned > 2 * counts.unrecognizable && counts.refused > 0, JSON.stringify(counts))
  })

  it('is exact without a wrong clock, however the changes are divided into segments', async () => {
    for (const seed of seeds(ARCHIVES / 10)) {
      const results = []
      for (const layout of [0, 1, 2]) results.push(await examine(storyOf(seed, { jumps: false, layout })))
      const outcomes = results[0]!.outcomes.filter((each) => each === 'exact' || each === 'refused')
      for (const result of results) assert.deepEqual(result, { outcomes, problems: [] }, `seed ${seed}`)
    }
  })

  it('is exact without a wrong clock, although the objects were written up to 50 minutes late', async () => {
    for (const seed of seeds(ARCHIVES / 10)) {
      const story = storyOf(seed, { jumps: false })
      const lagMs = [3000, 60_000, 3_000_000][seed % 3]!
      const stamps = story.stamps.map((stamp) =>
        stamp.kind === 'segment' ? { ...stamp, recordedMs: stamp.recordedMs + lagMs } : stamp,
      )
      if (stamps.some(({ object }) => object === undefined)) continue
      const timeline = await Timeline.of(await archiveOf({ ...story, stamps }), String, story.nowMs + lagMs)
      for (const { atMs, revision } of questionsOf(story)) {
        const point = await timeline.atTime(atMs)
        assert.deepEqual([point.revision, point.doubtful], [revision, undefined], `seed ${seed}`)
      }
    }
  })

  it('takes a few requests without a wrong clock, however many objects there are', async () => {
    for (const seed of seeds(ARCHIVES / 10)) {
      const story = storyOf(seed, { jumps: false })
      let requests = 0
      const timeline = await Timeline.of(await archiveOf(story, () => requests++), String, story.nowMs)
      for (const { atMs } of questionsOf(story)) {
        requests = 0
        await timeline.atTime(atMs).catch((error: Error) => assert.match(error.message, /is in a gap/))
        // A listing, five segments, and the four that are read ahead.
        assert.ok(requests <= 10, `seed ${seed}: ${requests} requests`)
      }
    }
  })
})
