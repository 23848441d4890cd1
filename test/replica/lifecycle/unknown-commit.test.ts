import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ReplicaEvents } from '../../../src/replica/events.ts'
import { LifecycleNotes } from '../../../src/replica/lifecycle/heartbeat-notes.ts'
import { Readiness } from '../../../src/replica/lifecycle/readiness.ts'
import { Staleness } from '../../../src/replica/lifecycle/staleness.ts'

it('reports that it is behind once it refuses requests, while a new leader commits nothing', () => {
  let now = 0
  const staleness = new Staleness(1000, {
    logWrites: { runningMs: 0 },
    stateBlockedMs: () => 0,
    readingMs: () => 0,
  })
  const deps = {
    clock: { now: () => now },
    raft: { applicableIndex: 5, commitIndex: 5 },
    driver: { status: { leader: 'n1', term: 2 } },
    members: { self: 'n2' },
    peers: { has: () => true, rivals: {} },
    notes: new LifecycleNotes(),
    state: { machine: { applied: { index: 5, term: 1 } } },
    events: new ReplicaEvents(),
    staleness,
    writingMs: () => [0, 0],
  }
  const settings = { electionMs: 1000, join: undefined, joinAs: 'voter', selfRepair: false } as const
  const readiness = new Readiness(settings, deps as never)

  const reports = new Set<string>()
  for (; now <= 10_000; now += 500) {
    readiness.update()
    reports.add(`${staleness.isStale ? 'refuses' : 'serves'}: ${readiness.notReady?.kind}`)
  }
  assert.deepEqual([...reports], ['serves: no commit index', 'refuses: behind'])
})
