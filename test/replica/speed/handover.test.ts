import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Comparison, type SlowLeader } from '../../../src/replica/speed/comparison.ts'
import { Handover, type HandoverState } from '../../../src/replica/speed/handover.ts'

const VOTERS = ['n1', 'n2', 'n3']
const STEP_MS = 500

/** The leader n1 and its traffic, for a while. */
interface Phase {
  readonly seconds: number
  /** The round trip of its links. The others take 1 ms. */
  readonly linkMs?: number
  readonly bytesPerMs?: number
  readonly hasSnapshot?: boolean
}

function comparisonOf(linkMs: number): Comparison {
  const exactly = (ms: number) => ({ lowMs: ms, highMs: ms })
  const reportOf = (id: string) => ({
    sync: exactly(1),
    isSurveying: false,
    links: VOTERS.filter((peer) => peer > id).map((peer) => ({ peer, ...exactly(id === 'n1' ? linkMs : 1) })),
  })
  return new Comparison(VOTERS, new Map(VOTERS.map((id) => [id, reportOf(id)])))
}

/** Returns the states after `fine`, and the actions on snapshots. */
function statesOf(phases: readonly Phase[], predecessor?: SlowLeader): string[] {
  const history: string[] = []
  let [now, sentBytes, isPaused] = [0, 0, false]
  const snapshots = {
    sentBytes: 0,
    pause: () => void ((isPaused = true), history.push('(pause)')),
    resume: () => void ((isPaused = false), history.push('(resume)')),
  }
  const handover = new Handover('n1', now, predecessor, { snapshots, sentBytes: () => sentBytes })
  for (const { seconds, linkMs = 1, bytesPerMs = 0, hasSnapshot } of phases)
    for (const end = now + 1000 * seconds; now < end;) {
      now += STEP_MS
      const snapshotBytes = hasSnapshot && !isPaused ? 1000 : 0
      snapshots.sentBytes += snapshotBytes
      sentBytes += bytesPerMs * STEP_MS + snapshotBytes
      const before = handover.state
      handover.update(now, comparisonOf(linkMs), ['n2', 'n3'])
      if (handover.state !== before) history.push(handover.state)
      assert.deepEqual(handover.targets, handover.state === 'leaving' ? ['n2', 'n3'] : [])
    }
  return history
}

const CALM = { seconds: 20 }
const SLOW = { seconds: 20, linkMs: 100 }
const SURGE = { ...SLOW, bytesPerMs: 10_000 }
const PREDECESSOR: SlowLeader = { id: 'n2', kind: 'link slow', commitMs: 100 }

const ROWS: Record<string, [Phase[], (HandoverState | '(pause)' | '(resume)')[], SlowLeader?]> = {
  'stays while it is as fast as the others': [[CALM], []],
  'ends a survey of a brief delay': [
    [CALM, { ...SLOW, seconds: 2 }, CALM],
    ['surveying', 'fine'],
  ],
  'leaves after a survey': [
    [CALM, SLOW],
    ['surveying', 'leaving'],
  ],
  'recovers before it has left': [
    [CALM, SLOW, CALM],
    ['surveying', 'leaving', 'surveying', 'fine'],
  ],
  'waits for a surge to pass': [
    [CALM, SURGE, CALM],
    ['awaitingSurge', 'surveying', 'fine'],
  ],
  'leaves if a surge lasts a minute': [
    [CALM, { ...SURGE, seconds: 65 }],
    ['awaitingSurge', 'leaving'],
  ],
  'leaves during a surge if the delay doubles': [
    [CALM, SURGE, { ...SURGE, linkMs: 300 }],
    ['awaitingSurge', 'leaving'],
  ],
  'pauses a snapshot, and leaves if that does not help': [
    [CALM, { ...SLOW, hasSnapshot: true }],
    ['suspectingSnapshot', '(pause)', 'leaving'],
  ],
  'resumes a snapshot that has proven to be the cause': [
    [CALM, { ...SLOW, seconds: 10, hasSnapshot: true }, CALM],
    ['suspectingSnapshot', '(pause)', '(resume)', 'surveying', 'fine'],
  ],
  'stays if the slowness has followed the leadership': [
    [SLOW, CALM],
    ['surveying', 'futile', 'fine'],
    PREDECESSOR,
  ],
  'leaves if it then becomes twice as slow as its predecessor': [
    [SLOW, { ...SLOW, linkMs: 300 }],
    ['surveying', 'futile', 'surveying', 'leaving'],
    PREDECESSOR,
  ],
  'stays after a surge that its predecessor had too': [
    [CALM, { ...SURGE, seconds: 65 }],
    ['awaitingSurge', 'futile'],
    PREDECESSOR,
  ],
  'leaves if it becomes slow long after its predecessor': [
    [CALM, SLOW],
    ['surveying', 'leaving'],
    PREDECESSOR,
  ],
}

describe('a leader', () => {
  for (const [what, [phases, expected, predecessor]] of Object.entries(ROWS))
    it(what, () => assert.deepEqual(statesOf(phases, predecessor), expected))
})
