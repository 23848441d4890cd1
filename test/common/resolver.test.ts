import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { LookupTable, MAX_NAMES } from '../../src/common/lookup-table.ts'
import { type LookupRequest, Resolver } from '../../src/common/resolver.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { FakeDns, type Response } from '../support/fake-dns.ts'

class Lab {
  readonly clock = new ManualClock()
  readonly dns = new FakeDns(this.clock)
  readonly resolver = new Resolver(this.clock, this.dns.lookup)

  /** The events are `MILLISECONDS EVENT ADDRESSES`, timed from now. */
  request(name: string): { readonly events: string[]; readonly request: LookupRequest } {
    const events: string[] = []
    const startedAt = this.clock.now()
    const record = (event: string, addresses: readonly string[]): void =>
      void events.push([this.clock.now() - startedAt, event, ...addresses].join(' '))
    const request = this.resolver.resolve(name, {
      delayed: (addresses) => record('delayed', addresses),
      resolved: (addresses) => record('resolved', addresses),
      failed: (_, addresses) => record('failed', addresses),
    })
    return { events, request }
  }

  /** Runs a lookup whose caller gives up immediately. */
  async prepare(name: string, response: Response): Promise<void> {
    this.dns.responses.set(name, response)
    this.request(name).request.cancel()
    await this.clock.advance(response[0])
  }
}

const OLD: Response = [10, 'old']
const NEW: Response = [10, 'new']

describe('a request for a name', () => {
  // The earlier lookups, the pause after them, the next response, and the events of the next five seconds.
  const CASES: Record<string, [Response[], number, Response, string[]]> = {
    'gets a changed address from a quick server': [[OLD], 0, NEW, ['10 resolved new']],
    'waits for a slow first lookup': [[], 0, [5000, 'new'], ['250 delayed', '5000 resolved new']],
    'gets the last address from a slow server': [
      [OLD],
      0,
      [5000, 'new'],
      ['250 delayed old', '5000 resolved new'],
    ],
    'gets a late result before a new one': [[[5000, 'old']], 0, NEW, ['0 delayed old', '260 resolved new']],
    'gets no late result after ten seconds': [[[8000, 'old']], 10_000, NEW, ['10 resolved new']],
    'gets no late result after twice its duration': [[[1000, 'old']], 2000, NEW, ['10 resolved new']],
    'fails if the first lookup does': [[], 0, [10, 'EAI_AGAIN'], ['10 failed']],
    'gets no address of a name that is gone': [[OLD], 0, [10, 'ENOTFOUND'], ['10 failed']],
    'gets none if the server then fails': [[OLD, [10, 'ENOTFOUND']], 0, [10, 'EAI_AGAIN'], ['10 failed']],
    'gets none if it is then slow': [[OLD, [10, 'ENOTFOUND']], 0, [9000, 'new'], ['250 delayed']],
    'gets the last address after slow failures': [
      [OLD, [5000, 'EAI_AGAIN']],
      0,
      [9000, 'new'],
      ['250 delayed old'],
    ],
    'has no backoff after a quick failure': [[[10, 'ENOTFOUND']], 0, NEW, ['10 resolved new']],
    'has none after a slow one, if the slot is free': [[[5000, 'EAI_AGAIN']], 0, NEW, ['10 resolved new']],
  }
  for (const [title, [earlier, pauseMs, response, expected]] of Object.entries(CASES))
    it(title, async () => {
      const lab = new Lab()
      for (const each of earlier) await lab.prepare('a', each)
      await lab.clock.advance(pauseMs)
      lab.dns.responses.set('a', response)
      const { events } = lab.request('a')
      await lab.clock.advance(5000)
      assert.deepEqual(events, expected)
    })

  it('gets the last address from a failing server, and the new one once it recovers', async () => {
    const lab = new Lab()
    await lab.prepare('a', OLD)
    lab.dns.responses.set('a', [10, 'EAI_AGAIN'])
    const { events, request } = lab.request('a')
    await lab.clock.advance(100)
    assert.deepEqual(request.problem, { message: 'the last DNS lookup failed: EAI_AGAIN', isPending: false })
    lab.dns.responses.set('a', NEW)
    await lab.clock.advance(5000)
    assert.deepEqual([events, request.problem], [['10 failed old', '270 resolved new'], undefined])
  })

  it('joins the lookup in flight, and reports that it is slow', async () => {
    const lab = new Lab()
    lab.dns.responses.set('a', [5000, 'new'])
    const first = lab.request('a')
    assert.equal(first.request.problem, undefined)
    await lab.clock.advance(4000)
    first.request.cancel()
    const { events, request } = lab.request('a')
    assert.deepEqual(request.problem, { message: 'the DNS lookup of a is slow', isPending: true })
    await lab.clock.advance(1000)
    assert.deepEqual([first.events, events], [['250 delayed'], ['0 delayed', '1000 resolved new']])
    assert.deepEqual(lab.dns.started, ['a', 'a'])
  })

  for (const earlier of [[], [OLD], [[10, 'ENOTFOUND']]] as Response[][])
    it(`overtakes a lookup whose packet was lost, after ${JSON.stringify(earlier)}`, async () => {
      const lab = new Lab()
      for (const each of earlier) await lab.prepare('a', each)
      lab.dns.responses.set('a', [5000, 'old'])
      const { events } = lab.request('a')
      lab.dns.responses.set('a', NEW)
      await lab.clock.advance(5000)
      assert.equal(events.at(-1), '410 resolved new')
      const next = lab.request('a')
      await lab.clock.advance(100)
      assert.deepEqual(next.events, ['10 resolved new'])
    })

  it('repeats a lookup only once, and not while another runs', async () => {
    for (const names of [['a'], ['a', 'b']]) {
      const lab = new Lab()
      for (let i = 0; i < 9; i++) {
        for (const name of names) {
          lab.dns.responses.set(name, [5000, 'new'])
          lab.request(name)
        }
        await lab.clock.advance(500)
      }
      assert.deepEqual(lab.dns.started, ['a', names.at(-1)])
    }
  })

  it('gets its last address while a dead name and its repetition take both slots', async () => {
    const lab = new Lab()
    for (const name of ['healthy', 'dead']) await lab.prepare(name, OLD)
    lab.dns.responses.set('dead', [10_000, 'EAI_AGAIN'])
    lab.request('dead')
    await lab.clock.advance(600)
    const { events } = lab.request('healthy')
    await lab.clock.advance(250)
    assert.deepEqual(events, ['250 delayed old'])
  })

  it('finds a changed address after a lost packet, even beside other names', async () => {
    const lab = new Lab()
    for (const name of ['other', 'a']) await lab.prepare(name, OLD)
    lab.dns.responses.set('a', [5000, 'old'])
    const { events } = lab.request('a')
    lab.dns.responses.set('a', NEW)
    await lab.clock.advance(500)
    assert.equal(events.at(-1), '410 resolved new')
  })

  for (const [original, repetition, expected] of [
    [[700, 'new'], [10, 'EAI_AGAIN'], '700 resolved new'],
    [[1000, 'EAI_AGAIN'], [900, 'new'], '1300 resolved new'],
    [[700, 'EAI_AGAIN'], [10, 'EAI_AGAIN'], '700 failed'],
    [[700, 'old'], [10, 'ENOTFOUND'], '410 failed'],
  ] as [Response, Response, string][])
    it(`gets "${expected}" from ${original.join(' ')} and a repetition with ${repetition.join(' ')}`, async () => {
      const lab = new Lab()
      lab.dns.responses.set('a', original)
      const { events } = lab.request('a')
      lab.dns.responses.set('a', repetition)
      await lab.clock.advance(5000)
      assert.deepEqual(events, ['250 delayed', expected])
    })

  it('does not take a name for slow to fail if it has only waited for a slot', () => {
    const table = new LookupTable()
    const gone = Object.assign(new Error('gone'), { code: 'ENOTFOUND' })
    const [a, b, pod] = ['a', 'b', 'pod'].map((name) => table.start(name, 0)!)
    table.finish(a!, gone, 5000)
    table.finish(pod!, gone, 5010)
    table.finish(b!, gone, 5020)
    assert.deepEqual(table.slowToFail(), ['a', 'b'])
  })

  it('still blames a slow first lookup for a timeout that ends with it', async () => {
    const lab = new Lab()
    lab.dns.responses.set('a', [5000, 'new'])
    const [kept, canceled] = [lab.request('a').request, lab.request('a').request]
    await lab.clock.advance(5000)
    canceled.cancel()
    assert.deepEqual([kept.problem?.isPending, canceled.problem], [true, undefined])
    await lab.clock.advance(250)
    assert.equal(kept.problem, undefined)
  })

  it('leaves no timer and starts no lookup once it is canceled', async () => {
    const lab = new Lab()
    await lab.prepare('late', [5000, 'old'])
    await lab.prepare('failing', OLD)
    lab.dns.responses.set('failing', [10, 'EAI_AGAIN'])
    const requests = [lab.request('late'), lab.request('failing')]
    await lab.clock.advance(100)
    for (const { request } of requests) request.cancel()
    assert.deepEqual([lab.clock.timers, lab.dns.started], [[], ['late', 'failing', 'failing']])
  })
})

describe('names that are slow to fail', () => {
  for (const code of ['EAI_AGAIN', 'ENOTFOUND'])
    for (const dead of [['a'], ['a', 'b'], ['a', 'b', 'c', 'd']])
      it(`take turns, and delay no other (${dead.length} with ${code})`, async () => {
        const lab = new Lab()
        for (const name of dead) await lab.prepare(name, [5000, code])
        lab.dns.responses.set('live', NEW).set('restarting', [10, 'ENOTFOUND'])
        lab.dns.started.length = 0
        for (let second = 0; second < 40; second++) {
          const requests = [...dead, 'live', 'restarting'].map((name) => lab.request(name))
          await lab.clock.advance(1001)
          const others = requests.slice(-2).map(({ events }) => events)
          assert.deepEqual(others, [['10 resolved new'], ['20 failed']])
          for (const { request } of requests) request.cancel()
        }
        const turns = lab.dns.started.filter((name) => dead.includes(name)).slice(0, 8)
        assert.deepEqual(
          turns,
          Array.from({ length: 8 }, (_, turn) => dead[turn % dead.length]),
        )
      })

  it('lose their turn if nobody waits', async () => {
    const lab = new Lab()
    for (const name of ['a', 'b']) await lab.prepare(name, [5000, 'EAI_AGAIN'])
    for (const name of ['a', 'b']) lab.request(name).request.cancel()
    await lab.clock.advance(20_000)
    assert.deepEqual(lab.dns.started, ['a', 'b', 'a'])
  })
})

describe('the table of lookups', () => {
  it('forgets the oldest result when it is full', () => {
    const table = new LookupTable()
    for (const name of [0, 1, 0, ...Array.from({ length: MAX_NAMES - 1 }, (_, i) => i + 2)]) {
      table.finish(table.start(String(name), 0)!, ['address'], 0)
    }
    const states = ['0', '1', '2'].map((name) => table.stateOf(name, 0).name)
    assert.deepEqual(states, ['resolved', 'unknown', 'resolved'])
  })
})
