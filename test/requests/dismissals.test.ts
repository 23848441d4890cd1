import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ReplicaEvents } from '../../src/replica/events.ts'
import type { StalenessState } from '../../src/replica/lifecycle/staleness.ts'
import { dismissClientsWhileStale } from '../../src/requests/dismissals.ts'
import { ClientAccounts } from '../../src/rpc/client-accounts.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** A node whose clients reconnect to it as soon as they are dismissed. */
class Node {
  readonly clock = new ManualClock()
  readonly accounts = new ClientAccounts(this.clock)
  readonly replica = {
    events: new ReplicaEvents(),
    isStopping: false,
    staleness: 'current' as StalenessState,
  }
  /** When each client was dismissed. */
  readonly dismissals = new Map<string, number[]>()

  isMajorityDown = false
  readonly isOutage = (): boolean => this.isMajorityDown

  constructor() {
    dismissClientsWhileStale(this)
  }

  connect(name: string, isServed = true): void {
    let close = (): void => {}
    const socket = {
      ...{ bytesRead: 0, bytesWritten: 0, remoteAddress: '10.0.0.1', remotePort: 1, destroy() {} },
      once: (_event: string, listener: () => void) => void (close = listener),
    }
    const account = this.accounts.open(socket, () => {
      this.dismissals.set(name, [...(this.dismissals.get(name) ?? []), this.clock.now()])
      close()
      this.connect(name, isServed)
    })
    const call = (): void => {
      account.markUnserved()
      if (!account.isDismissed) this.clock.after(7000, call)
    }
    if (!isServed) call()
  }

  become(state: StalenessState): void {
    const previous = this.replica.staleness
    this.replica.staleness = state
    for (const listener of this.replica.events.stale.listeners) listener(state, previous)
  }
}

describe('a stale node', () => {
  for (const [state, dismissed] of [
    ['leaderless', ['writer']],
    ['isolated', ['writer']],
    ['stalled', ['reader', 'writer']],
    ['behind', ['reader', 'writer']],
    ['recovering', ['reader', 'writer']],
  ] as const)
    it(`that is ${state} dismisses the ${dismissed.join(' and the ')}, until it is current again`, async () => {
      const node = new Node()
      node.connect('reader')
      node.connect('writer', false)
      await node.clock.advance(60_000)
      assert.equal(node.dismissals.size, 0)
      node.become(state)
      assert.deepEqual([...node.dismissals.keys()], dismissed)
      node.become('current')
      node.dismissals.clear()
      await node.clock.advance(60_000)
      assert.equal(node.dismissals.size, 0)
    })

  it('dismisses a client that keeps coming back every three to ten seconds', async () => {
    const node = new Node()
    node.connect('writer', false)
    node.become('leaderless')
    await node.clock.advance(300_000)
    const times = node.dismissals.get('writer')!
    const gaps = times.slice(1).map((at, i) => at - times[i]!)
    assert.deepEqual([gaps[0], gaps.at(-1)], [3000, 10_000])
    assert.deepEqual([Math.min(...gaps), Math.max(...gaps)], [3000, 10_000])
  })

  it('keeps its clients in a known outage and the election after it, unless it is isolated', async () => {
    for (const end of ['election', 'isolation']) {
      const node = new Node()
      node.connect('writer', false)
      node.isMajorityDown = true
      node.become('leaderless')
      await node.clock.advance(60_000)
      node.isMajorityDown = end === 'isolation'
      await node.clock.advance(4000)
      assert.equal(node.dismissals.size, 0)
      if (end === 'isolation') node.become('isolated')
      await node.clock.advance(1500)
      assert.equal(node.dismissals.size, 1)
    }
  })

  it('spreads the dismissals of many clients over time', async () => {
    const node = new Node()
    for (let i = 0; i < 4000; i++) node.connect(`client ${i}`)
    await node.clock.advance(60_000)
    node.become('stalled')
    await node.clock.advance(950)
    assert.equal(node.dismissals.size, 2000)
    await node.clock.advance(1000)
    assert.equal(node.dismissals.size, 4000)
  })
})
