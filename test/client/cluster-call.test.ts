import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { callCluster, type ClusterCall } from '../../src/client/network/cluster-call.ts'
import type { Hello } from '../../src/client/search/topology.ts'
import { UnknownMethodError } from '../../src/client/network/refusals.ts'
import { UnreachedError } from '../../src/client/network/unary-call.ts'
import { sleep } from '../../src/common/clock.ts'
import { PermissionDeniedError, UnauthenticatedError, UnavailableError } from '../../src/common/errors.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'

interface FakeNode {
  /** Default: silence. */
  readonly hello?: Hello | Error
  readonly helloMs?: number
  readonly responseMs?: number
  readonly error?: Error
}

const hello: Hello = {
  clusterId: Uint8Array.of(1),
  nodeId: 'n1',
  hasNoRateLimits: true,
  leader: { id: 'n1', clientAddress: '', term: 1 },
}
const NODES = {
  leader: { hello },
  follower: { hello: { ...hello, nodeId: 'n2' } },
  silent: {},
  paused: {},
  closed: { hello: new UnavailableError('closed'), error: new UnreachedError('closed') },
  proxied: { hello: new UnauthenticatedError('the proxy needs a login') },
  stale: { hello: { ...hello, nodeId: 'n3', isStale: true } },
  leaderless: { hello: { ...hello, leader: undefined }, error: new UnavailableError('no leader') },
  foreign: { hello: { ...hello, clusterId: Uint8Array.of(2) } },
  far: { hello, helloMs: 4000 },
  slow: { hello, responseMs: 4500 },
  limited: { hello: { ...hello, hasNoRateLimits: false }, responseMs: 4500 },
  old: { hello, error: new UnknownMethodError('old') },
  remote: { hello, error: new PermissionDeniedError('denied') },
  strict: { hello, error: new UnauthenticatedError('wrong password') },
  refusing: { hello, error: new UnavailableError('refused') },
  dying: { hello, error: new UnavailableError('lost', { outcomeUnknown: true }) },
} satisfies Record<string, FakeNode>

type Name = keyof typeof NODES

function start(endpoints: readonly Name[], options: Partial<ClusterCall<string>>) {
  const clock = new ManualClock()
  const nodes: Record<string, FakeNode> = { ...NODES }
  const sent: string[] = []
  const signals = new Map<string, AbortSignal>()
  async function identify(endpoint: string, _timeoutMs: number, signal: AbortSignal): Promise<Hello | Error> {
    signals.set(endpoint, signal)
    await sleep(clock, nodes[endpoint]!.helloMs ?? 1)
    return nodes[endpoint]!.hello ?? new Promise(() => {})
  }
  async function send(endpoint: string, remainingMs: number, signal: AbortSignal): Promise<string> {
    const { responseMs = 1, error } = nodes[endpoint]!
    sent.push(endpoint)
    signals.set(endpoint, signal)
    assert.ok(responseMs <= remainingMs)
    await sleep(clock, responseMs)
    if (error) throw error
    return endpoint
  }
  const call = { endpoints, timeoutMs: 5000, isWrite: true, send, ...options }
  return { clock, nodes, sent, signals, outcome: new Outcome(callCluster({ clock, identify }, call)) }
}

const ROWS: readonly [
  kind: 'read' | 'write' | 'both',
  endpoints: Name[],
  sent: Name[],
  result: string,
  withinMs: number,
][] = [
  ['both', ['silent', 'leader'], ['leader'], 'leader', 300],
  ['both', ['closed', 'stale', 'leaderless', 'follower'], ['follower'], 'follower', 10],
  ['both', ['closed', 'stale'], ['stale'], 'stale', 10],
  ['both', ['closed', 'proxied'], ['closed', 'proxied'], 'proxied', 10],
  ['both', ['old', 'remote', 'leader'], ['old', 'remote', 'leader'], 'leader', 10],
  ['both', ['closed', 'old', 'remote'], ['old', 'remote', 'closed'], 'denied', 10],
  ['both', ['strict', 'leader'], ['strict'], 'wrong password', 10],
  ['both', ['far', 'silent'], ['far'], 'far', 4010],
  ['both', ['silent', 'slow', 'stale'], ['slow'], 'slow', 4800],
  ['both', ['silent', 'paused', 'leaderless'], ['leaderless'], 'no leader', 5000],
  ['read', ['slow', 'follower'], ['slow', 'follower'], 'follower', 600],
  ['read', ['limited'], ['limited'], 'limited', 4600],
  ['read', ['refusing', 'follower'], ['refusing', 'follower'], 'follower', 10],
  ['write', ['slow', 'leader'], ['slow'], 'slow', 4600],
  ['write', ['dying', 'leader'], ['dying'], 'lost', 10],
  ['write', ['refusing', 'follower'], ['refusing'], 'refused', 10],
  ['write', ['follower', 'leader'], ['leader'], 'leader', 10],
  ['write', ['silent', 'follower'], ['follower'], 'follower', 2100],
  ['write', ['leaderless', 'foreign'], ['leaderless'], 'no leader', 10],
]

describe('callCluster', () => {
  for (const [kinds, endpoints, expected, result, withinMs] of ROWS)
    for (const kind of kinds === 'both' ? ['read', 'write'] : [kinds])
      it(`sends a ${kind} for ${endpoints.join()} to ${expected.join()}`, async () => {
        const { clock, outcome, sent } = start(endpoints, { isWrite: kind === 'write' })
        await clock.advance(withinMs)
        assert.deepEqual([outcome.value ?? outcome.error?.message, sent], [result, expected])
      })

  for (const first of ['slow', 'leaderless'] as const)
    it(`repeats a read at a load balancer that has picked a ${first} node`, async () => {
      const { clock, nodes, outcome } = start([first], { isWrite: false })
      await clock.settle()
      nodes[first] = NODES.follower
      await clock.advance(600)
      assert.equal(outcome.value, first)
    })

  for (const probed of ['stale', 'leaderless', 'proxied'] as const)
    it(`repeats a silent read at a load balancer, although a probe has reached a ${probed} node`, async () => {
      const { clock, nodes, outcome } = start(['slow'], { isWrite: false })
      await clock.settle()
      nodes.slow = { hello: NODES[probed].hello }
      await clock.advance(600)
      assert.equal(outcome.value, 'slow')
    })

  it('repeats a write that a leaderless node behind a load balancer has refused', async () => {
    const { clock, nodes, outcome, sent } = start(['leaderless'], {})
    await clock.settle()
    nodes.leaderless = NODES.follower
    await clock.advance(10)
    assert.deepEqual([outcome.value, sent.length], ['leaderless', 2])
  })

  for (const [silentPicks, result] of [
    [7, 'done'],
    [8, undefined],
  ] as const)
    it(`sends a read eight times at a load balancer that picks ${silentPicks} silent nodes in a row`, async () => {
      const clock = new ManualClock()
      let [probes, requests] = [0, 0]
      const identify = async () => ({ ...hello, nodeId: `n${++probes}` })
      const send = async (): Promise<string> => (++requests <= silentPicks ? new Promise(() => {}) : 'done')
      const call = { endpoints: ['front'], timeoutMs: 5000, isWrite: false, send }
      const outcome = new Outcome(callCluster({ clock, identify }, call))
      await clock.advance(4900)
      assert.deepEqual([outcome.value, requests], [result, 8])
    })

  it('races an accepted read once its endpoint has shown two nodes', async () => {
    const clock = new ManualClock()
    let [probes, requests] = [0, 0]
    const identify = async () => ({ ...hello, nodeId: `n${++probes}` })
    const send: ClusterCall<string>['send'] = async (_endpoint, _remainingMs, _signal, accepted) => {
      accepted()
      return ++requests === 1 ? new Promise(() => {}) : 'done'
    }
    const call = { endpoints: ['front'], timeoutMs: 30_000, raceAfterMs: 5000, isWrite: false, send }
    const outcome = new Outcome(callCluster({ clock, identify }, call))
    await clock.advance(4900)
    assert.equal(requests, 1)
    await clock.advance(200)
    assert.equal(outcome.value, 'done')
  })

  it('repeats a read under a rate limit once a probe has overtaken a silent one', async () => {
    const { clock, nodes, outcome } = start(['limited'], { isWrite: false })
    await clock.settle()
    nodes.limited = NODES.silent
    await clock.advance(600)
    nodes.limited = { hello: NODES.limited.hello }
    await clock.advance(500)
    assert.equal(outcome.value, 'limited')
  })

  it('repeats neither a write nor an accepted read at its only endpoint', async () => {
    for (const isWrite of [true, false]) {
      let requests = 0
      const { clock } = start(['leader'], {
        isWrite,
        send(_endpoint, _remainingMs, _signal, accepted) {
          requests++
          if (!isWrite) accepted()
          return new Promise(() => {})
        },
      })
      await clock.advance(5000)
      assert.equal(requests, 1)
    }
  })

  it('never resends a write whose outcome is unknown, even if it retries all else', async () => {
    const { clock, outcome, sent } = start(['dying', 'leader'], { retries: () => true })
    await clock.advance(5000)
    assert.deepEqual([outcome.error, sent], [NODES.dying.error, ['dying']])
  })

  it('holds a write until a paused leader has a successor', async () => {
    const { clock, nodes, outcome, sent } = start(['silent', 'follower'], {})
    await clock.advance(1500)
    assert.deepEqual(sent, [])
    nodes.follower = NODES.leader
    await clock.advance(150)
    assert.equal(outcome.value, 'follower')
  })

  it('waits out an election, and risks no write on an endpoint without a hello', async () => {
    const { clock, nodes, outcome, sent } = start(['silent', 'closed', 'leaderless'], { retries: () => true })
    await clock.advance(4000)
    nodes.leaderless = NODES.leader
    await clock.advance(150)
    assert.deepEqual([outcome.value, new Set(sent)], ['leaderless', new Set(['leaderless'])])
  })

  it('verifies even an only endpoint', async () => {
    const { clock, outcome, sent } = start(['leader'], { verify: () => 'a stranger' })
    await clock.advance(10)
    assert.deepEqual([outcome.error?.message, sent], ['a stranger', []])
  })

  it('cancels all but the winner', async () => {
    const { clock, signals } = start(['silent', 'slow', 'leader'], { isWrite: false })
    await clock.advance(1000)
    assert.deepEqual(
      Array.from(signals.values(), ({ aborted }) => aborted),
      [true, true, false],
    )
  })

  it('sends nothing after an abort in the same turn as the end of a head start', async () => {
    const abort = new AbortController()
    const { clock, sent } = start(['silent', 'leader'], { signal: abort.signal })
    clock.after(250, () => abort.abort())
    clock.pass(250)
    await Promise.resolve()
    await clock.advance(1000)
    assert.deepEqual(sent, [])
  })

  it('ends when it is aborted', async () => {
    const abort = new AbortController()
    const { clock, outcome } = start(['silent', 'far'], { signal: abort.signal })
    abort.abort()
    await clock.settle()
    assert.equal(outcome.error?.name, 'AbortedError')
  })
})
