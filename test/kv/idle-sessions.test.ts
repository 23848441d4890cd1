import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { IdleSessions, Session, SINCE_LAST_TIMESTAMP } from '../../src/kv/sessions.ts'
import { Random } from '../../src/raft/random.ts'

/** A session that counts reads of its last activity time. */
class CountedSession extends Session {
  readonly #seen: { looks: number }
  #activeMs = SINCE_LAST_TIMESTAMP

  constructor(id: number, seen: { looks: number }) {
    super(id, '', 1000)
    this.#seen = seen
    Object.defineProperty(this, 'lastActiveMs', {
      get: () => (this.#seen.looks++, this.#activeMs),
      set: (value: number) => {
        this.#activeMs = value
      },
    })
  }
}

/** The least recently active eligible session. Ties go to the oldest. */
function leastRecent(sessions: Iterable<Session>): Session | undefined {
  return [...sessions].sort((a, b) => a.lastActiveMs - b.lastActiveMs || a.id - b.id)[0]
}

const RESPONSE = { sequence: 1, revision: 1, succeeded: true, current: undefined }

describe('idle sessions', () => {
  it('match a full scan, whatever happened in between', () => {
    for (let seed = 1; seed <= 40; seed++) {
      const random = new Random(seed)
      const sessions = new Map<number, Session>()
      const idle = new IdleSessions(sessions)
      let now = 0
      for (let id = 1; id <= 300; id++) {
        sessions.set(id, new Session(id, '', 1000))
        const all = [...sessions.values()]
        const one = all[random.below(all.length)]!
        const chance = random.below(10)
        if (chance < 3) one.lastActiveMs = SINCE_LAST_TIMESTAMP
        else if (chance < 4) one.acknowledge(2)
        else if (chance < 5) sessions.delete(one.id)
        if (chance < 2 && one.responseCount === 0) one.keep(RESPONSE)
        if (random.below(8) === 0) {
          now += 10
          for (const each of sessions.values()) {
            if (each.lastActiveMs === SINCE_LAST_TIMESTAMP) each.lastActiveMs = now
          }
          idle.invalidate()
        }
        const since = now - 10 * random.below(3)
        const holding = [...sessions.values()].filter((s) => s.responseCount > 0 && s.lastActiveMs <= since)
        assert.equal(idle.firstWithResponses(since), leastRecent(holding), `seed ${seed}, step ${id}`)
        if (sessions.size < 12) continue
        const first = leastRecent(sessions.values())!
        assert.equal(idle.first(), first, `seed ${seed}, step ${id}`)
        sessions.delete(first.id)
      }
    }
  })

  it('are not all scanned for each eviction', () => {
    const sessions = new Map<number, Session>()
    const idle = new IdleSessions(sessions)
    const seen = { looks: 0 }
    const add = (id: number): unknown => sessions.set(id, new CountedSession(id, seen))
    for (let id = 1; id <= 2000; id++) add(id)
    for (const [id, session] of sessions) if (id % 2 === 0) session.lastActiveMs = id % 7
    idle.invalidate()
    seen.looks = 0
    for (let id = 2001; id <= 6000; id++) {
      sessions.delete(idle.first().id)
      idle.firstWithResponses(Infinity)
      add(id)
    }
    // Scanning 2,000 sessions 4,000 times would be 8 million reads.
    assert.ok(seen.looks < 100_000, `${seen.looks} looks`)
  })
})
