// A day of whole nodes would take too long, so this runs the real estimates and decisions on modeled samples.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { Comparison } from '../../../src/replica/speed/comparison.ts'
import { RoundTrips, SyncTimes } from '../../../src/replica/speed/estimates.ts'
import { MIN_PAUSE_MS, REPORT_MS } from '../../../src/replica/speed/speed-monitor.ts'
import { Survey, surveyPauseMs } from '../../../src/replica/speed/survey.ts'
import type { SpeedReport } from '../../../src/wire/peers/ping.ts'

const DAY_MS = 24 * 3_600_000
const IDS = ['n1', 'n2', 'n3']

type Draw = (rng: Rng, isLeader: boolean) => number

interface Model {
  readonly roundTripMs?: Draw
  readonly syncMs?: Draw
  /** The delay that busy event loops add to each of them. */
  readonly busyMs?: Draw
}

/** Returns the time at which n1 would first hand over. */
function firstHandover({ roundTripMs = () => 1, syncMs = () => 1, busyMs = () => 0 }: Model): number {
  const rng = new Rng(1)
  const survey = new Survey('n1')
  const pauseMs = surveyPauseMs(IDS.length)
  const nodes = IDS.map((id, i) => ({
    id,
    syncs: new SyncTimes(),
    links: IDS.slice(i + 1).map((peer) => ({ peer, trips: new RoundTrips(), at: 0, ms: 1, busy: 0 })),
  }))
  for (let now = REPORT_MS; now < DAY_MS; now += REPORT_MS) {
    const reports = new Map<string, SpeedReport>()
    for (const { id, syncs, links } of nodes) {
      const isLeader = id === 'n1'
      const estimates = []
      for (const link of links) {
        while (link.at <= now) {
          link.trips.add(link.at, link.ms, [link.busy, 0], pauseMs)
          link.busy = busyMs(rng, isLeader)
          link.ms = roundTripMs(rng, isLeader) + link.busy
          link.at += link.ms + (survey.isRunning ? pauseMs : MIN_PAUSE_MS)
        }
        const estimate = link.trips.estimate(now)
        if (estimate !== undefined) estimates.push({ peer: link.peer, ...estimate })
      }
      // One write per period is the noisiest case.
      const busy = busyMs(rng, isLeader)
      const pingMs = Math.min(...estimates.map(({ highMs }) => highMs))
      syncs.add(now, 1, syncMs(rng, isLeader) + busy, busy, pingMs)
      reports.set(id, { sync: syncs.estimate(now, 0), links: estimates, isSurveying: false })
    }
    survey.update(now, new Comparison(IDS, reports), IDS.slice(1))
    if (survey.faster.length > 0) return now
  }
  return Infinity
}

const lossy =
  (rate: number): Draw =>
  (rng) =>
    rng.chance(2 * rate) ? 201 : 1

const EQUAL: Record<string, Model> = {
  slow: { roundTripMs: (rng) => rng.between(300, 500), syncMs: (rng) => rng.between(50, 400) },
  'jittery on the network': { roundTripMs: (rng) => rng.heavyTailed(5, 1.1, 4000) },
  'jittery on disk': { syncMs: (rng) => (rng.chance(0.2) ? 200 : 1) },
  // Near this rate, chance is most likely to spare one link and hit the other two.
  'lossy, at 0.4%': { roundTripMs: lossy(0.004) },
  'lossy, at 10%': { roundTripMs: lossy(0.1) },
  'fast, but the leader is overloaded': { busyMs: (rng, isLeader) => rng.exponential(isLeader ? 100 : 5) },
}

describe('a modeled day', () => {
  for (const [name, model] of Object.entries(EQUAL))
    it(`has no handover if all nodes are equally ${name}`, () => assert.equal(firstHandover(model), Infinity))

  it('has one within 15 s if only the leader loses 2% of its packets', () => {
    assert.ok(
      firstHandover({ roundTripMs: (rng, isLeader) => (isLeader ? lossy(0.02)(rng, true) : 1) }) < 15_000,
    )
  })
})
