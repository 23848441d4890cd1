import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { RaftCollector, CACHE_MS } from '../../src/console/raft/collector.ts'
import { MAX_EVENTS, RaftRecorder, TIMING_WINDOW_MS } from '../../src/console/raft/recorder.ts'
import { type RaftOverview, SHOWN_ENTRIES } from '../../src/console/raft/types.ts'
import type { Input, Output } from '../../src/raft/boundary.ts'
import { RaftNode } from '../../src/raft/node.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { raftOptions } from '../raft/support/cluster.ts'
import { Lone } from '../raft/support/lone.ts'
import { vote } from '../raft/support/messages.ts'
import { SimulatedCluster } from '../replica/support/simulated-cluster.ts'

const IDS = ['n1', 'n2', 'n3']
const empty = () => new Lone().server.disk.load()

/** A core whose steps are published the way the driver publishes them. */
class RecordedCore {
  readonly #core: RaftNode
  readonly #events = new ReplicaEvents()
  readonly recorder: RaftRecorder

  constructor(id: string, now: () => number) {
    this.#core = new RaftNode(raftOptions(id, IDS), empty())
    this.recorder = new RaftRecorder(this.#core, this.#events, now)
  }

  step(input: Input): Output {
    const isElection = this.#core.accept(input)
    const output = this.#core.ready()
    for (const listener of this.#events.stepped.listeners) listener([input], output, 0)
    if (isElection) for (const listener of this.#events.election.listeners) listener(input, output)
    return output
  }
}

/**
 * Three recorded cores, with n1 as leader and a gatherer on n2. Each step takes 1 ms and is compared with an
 * unrecorded core's.
 */
class Cores {
  now = 0
  clockReadings = 0
  reports = 0
  readonly down = new Set<string>()
  readonly silent = new Set<string>()
  readonly #plain = new Map(IDS.map((id) => [id, new RaftNode(raftOptions(id, IDS), empty())]))
  readonly nodes = new Map(IDS.map((id) => [id, new RecordedCore(id, () => this.#clockOf(id))]))
  readonly gatherer = new RaftCollector({
    self: 'n2',
    now: () => this.now,
    members: () => IDS.map((id) => ({ id, voter: true, clientAddress: '', connected: !this.down.has(id) })),
    fetchReport: async (id) => {
      this.reports++
      if (this.silent.has(id)) throw new Error('no response')
      return this.nodes.get(id)!.recorder.report()
    },
  })

  constructor() {
    this.tick('n1', 20)
  }

  /** The clock of n3 is an hour behind. */
  #clockOf(id: string): number {
    this.clockReadings++
    return this.now - (id === 'n3' ? 3_600_000 : 0)
  }

  step(first: string, given: Input): void {
    const queue: [string, Input][] = [[first, given]]
    for (const [id, input] of queue) {
      if (this.down.has(id)) continue
      this.now++
      const output = this.nodes.get(id)!.step(input)
      assert.deepEqual(output, this.#plain.get(id)!.step(input))
      if (output.write) queue.push([id, { type: 'persisted', writeId: output.write.id }])
      if (output.apply.length > 0) queue.push([id, { type: 'applied', upTo: output.apply.at(-1)!.index }])
      for (const message of [...output.messages, ...output.messagesAfterWrite])
        queue.push([message.to, { type: 'message', message }])
    }
  }

  tick(id: string, times: number): void {
    for (let i = 0; i < times; i++) this.step(id, { type: 'tick' })
  }

  put(): void {
    const operation = { type: 'put', key: Buffer.from('secret'), value: Buffer.from('secret') } as const
    const data = encodeCommand({ session: 0, sequence: 0, firstUnacked: 0, operation })
    this.step('n1', { type: 'propose', proposals: [{ kind: EntryKind.Command, data }] })
    this.step('n1', { type: 'tellCommit' })
  }

  gather(): Promise<RaftOverview> {
    this.now += CACHE_MS
    return this.gatherer.overview()
  }
}

describe('the Raft view', () => {
  it('shows an unobserved election in order, despite clock skew', async () => {
    const cores = new Cores()
    cores.down.add('n1')
    for (const id of ['n2', 'n3']) cores.step(id, { type: 'linkLost', peer: 'n1' })
    cores.tick('n2', 20)
    const { elections } = await cores.gather()
    assert.deepEqual(
      elections.map(({ term, winner }) => `${term} ${winner}`),
      ['2 n2', '1 n1'],
    )
    assert.deepEqual(
      elections[0]!.events.map(({ node, type, other = '' }) => `${node} ${type} ${other}`.trim()),
      [
        ...['n2 leaderLost n1', 'n3 leaderLost n1'],
        ...['n2 preCandidate', 'n2 preVote n1', 'n2 preVote n3', 'n3 preVoteReply n2'],
        ...['n2 candidate', 'n2 vote n1', 'n2 vote n3', 'n3 voteReply n2'],
        ...['n2 leader', 'n3 follower n2'],
      ],
    )
  })

  it('records a refusal under the requested term', async () => {
    const cores = new Cores()
    cores.down.add('n3')
    cores.put()
    cores.down.add('n1').delete('n3')
    cores.step('n2', { type: 'linkLost', peer: 'n1' })
    cores.tick('n3', 20)
    const events = (await cores.gather()).elections.flatMap((election) => election.events)
    assert.deepEqual(
      events.filter(({ granted }) => granted === false).map(({ node, term }) => [node, term]),
      [['n2', 2]],
    )
  })

  it('discards a pre-vote if the leader was alive all along', async () => {
    const cores = new Cores()
    cores.tick('n3', 20)
    assert.equal((await cores.gather()).elections[0]!.term, 2)
    cores.tick('n1', 1)
    assert.equal((await cores.gather()).elections[0]!.term, 1)
  })

  it('times the newest entries, without exposing their content', async () => {
    const cores = new Cores()
    await cores.gather()
    for (let i = 0; i < 20; i++) cores.put()
    const { nodes } = await cores.gather()
    assert.equal(nodes[0]!.state!.entries.length, SHOWN_ENTRIES)
    const { times: leader, ...entry } = nodes[0]!.state!.entries.at(-1)!
    assert.deepEqual(entry, { index: 21, term: 1, kind: 'put' })
    const follower = nodes[1]!.state!.entries.at(-1)!.times
    const way = [
      leader.appended,
      follower.appended,
      follower.stored,
      leader.committed,
      follower.committed,
      follower.applied,
    ]
    assert.ok(
      way.every((at, i) => i === 0 || at! > way[i - 1]!),
      way.join(),
    )
  })

  it('shows when an idle node applied an entry, not when it next heard from a peer', () =>
    SimulatedCluster.run(
      3,
      () => ({}),
      (cluster) => {
        const recorders = cluster.running.map((id) => {
          const { core, events } = cluster.replica(id)
          return new RaftRecorder(core, events, () => cluster.events.now)
        })
        for (let round = 0; round < 5; round++) {
          for (const recorder of recorders) recorder.report()
          cluster.write('v')
          cluster.advance(330)
          for (const recorder of recorders) {
            const { times } = recorder.report().state.entries.findLast(({ kind }) => kind === 'put')!
            assert.ok(times.applied! - Math.max(times.committed!, times.stored!) < 1, JSON.stringify(times))
          }
        }
      },
    ))

  it('does not even read the clock for a put while nobody is watching', async () => {
    const cores = new Cores()
    await cores.gather()
    cores.now += TIMING_WINDOW_MS
    cores.put()
    cores.clockReadings = 0
    cores.put()
    assert.equal(cores.clockReadings, 0)
  })

  it('keeps a bounded number of events, without duplicates', () => {
    const cores = new Cores()
    const kept = () => cores.nodes.get('n2')!.recorder.report().events
    cores.down.add('n1').add('n3')
    cores.tick('n2', 300)
    assert.equal(kept().filter(({ term }) => term === 2).length, 3)
    const first = kept()
    cores.tick('n2', 20)
    assert.deepEqual(kept(), first)
    for (let term = 2; term < 200; term++)
      cores.step('n2', { type: 'message', message: vote({ from: 'n3', to: 'n2', term }) })
    assert.equal(kept().length, MAX_EVENTS)
  })

  it("infers a silent node's vote from the others, and keeps the last state of a dead node", async () => {
    const cores = new Cores()
    cores.silent.add('n3')
    await cores.gather()
    cores.down.add('n1')
    const { nodes, elections } = await cores.gather()
    assert.deepEqual(
      nodes.map(({ contact, state }) => `${contact} ${state?.role}`),
      ['down leader', 'up follower', 'silent undefined'],
    )
    assert.ok(
      elections[0]!.events.some(
        ({ type, node, granted }) => type === 'voteReply' && node === 'n3' && granted,
      ),
    )
  })

  it('queries each node once for many tabs', async () => {
    const cores = new Cores()
    await Promise.all([cores.gatherer.overview(), cores.gatherer.overview()])
    await cores.gatherer.overview()
    assert.equal(cores.reports, IDS.length)
  })
})
