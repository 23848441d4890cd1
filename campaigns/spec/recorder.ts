import type { Input, Output } from '../../src/raft/boundary.ts'
import type { Configuration } from '../../src/raft/configuration.ts'
import type { Message, RequestVoteReply } from '../../src/raft/messages.ts'
import { EntryKind, type LogEntry, type NodeId } from '../../src/raft/types.ts'
import { majorityOf } from '../../src/raft/voting/quorum.ts'
import type { LoadedReplica } from '../../src/replica/loading.ts'
import type { Replica } from '../../src/replica/replica.ts'
import { decodeCommand } from '../../src/wire/log/command.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import { decodeRecovery, fastKeys, type Holding } from '../../src/wire/exchange/fast-writes.ts'
import type { Command } from '../../src/wire/types.ts'
import type { RecordedOp } from '../sim/workload/operation.ts'
import type { Observer } from '../sim/world.ts'

export interface Position {
  readonly term: number
  readonly index: number
}

/** A node of the specification. */
export interface Disk {
  readonly id: NodeId
  readonly incarnation: number
  readonly isFounder: boolean
}

/** A fast write, and the value that it puts, if any. */
export interface Write {
  readonly keys: readonly string[]
  readonly value: string | undefined
}

/** A step or expectation of the specification, for all keys at once. */
export interface Step {
  readonly name: string
  readonly n?: Disk
  readonly c?: Disk
  readonly t?: number
  readonly e?: Position
  readonly writes?: readonly Write[]
  readonly configuration?: Configuration
  readonly holding?: Holding
  /** The step that began the read that this one confirms or answers. */
  readonly read?: Step
  /** True while it had no effect: a crash undid it, or it belongs to an election or a read that did not finish. */
  isVoid?: boolean
}

/** What the recorder knows of a disk and its process. */
interface NodeState extends Disk {
  last: Position
  applied: Position
  /** The steps that a crash may undo, each with its term and the end of the log after it. */
  readonly changes: { readonly step: Step; readonly term: number; readonly last: Position }[]
  readonly held: Map<Write, Step>
  candidacy?: { readonly step: Step; readonly votes: Map<NodeId, Step> }
  /** The steps of its unanswered read index requests, by context. */
  readonly reads: Map<number, [read: Step, ...confirmations: Step[]]>
}

/** A leader's log: the entries of its term, after those up to `parent`. */
interface TermLog {
  readonly leader: NodeState
  readonly parent: Position
  tip: number
  commit: number
}

const START: Position = { term: 0, index: 0 }

/**
 * Turns what the nodes of a simulated cluster do into steps of the specification. A step is recorded when a node
 * decides on it, and made void if a crash keeps it from the disk.
 */
export class Recorder implements Observer {
  readonly steps: Step[] = []
  readonly disks: NodeState[] = []
  readonly terms = new Map<number, TermLog>()
  initial: Configuration | undefined
  readonly #writes = new Map<string, Write>()
  /** The latest vote for each term, voter, candidate and set of held writes. */
  readonly #votes = new Map<string, Step>()
  #committed = START

  started(id: NodeId, replica: Replica, { directory, initial, recovered }: LoadedReplica): void {
    const { incarnation, joined } = directory.identity
    let node = this.disks.find((each) => each.id === id && each.incarnation === incarnation)
    if (node === undefined) {
      node = {
        id,
        incarnation,
        isFounder: !joined,
        last: START,
        applied: START,
        changes: [],
        held: new Map(),
        reads: new Map(),
      }
      this.disks.push(node)
    }
    if (!joined) this.initial ??= initial
    this.#restart(node, recovered, replica)
    const { events } = replica
    events.applying.subscribe((entry) => void (node.applied = entry))
    events.stepped.subscribe((inputs, output) => this.#stepped(node, replica, inputs, output))
    events.held.subscribe((data, holding) =>
      this.#held(node, replica, this.#writeOf(decodeCommand(data))!, holding),
    )
  }

  ended({ request, outcome }: RecordedOp): void {
    if (outcome.type !== 'ok' || request.type !== 'put' || request.fast !== true) return
    const writes = [...this.#writes.values()].filter(({ value }) => value === request.value)
    this.#add({ name: 'expectComplete', writes })
  }

  #add(step: Step): Step {
    this.steps.push(step)
    return step
  }

  #change(node: NodeState, step: Step, term: number): void {
    node.changes.push({ step: this.#add(step), term, last: node.last })
  }

  #restart(node: NodeState, { last, hardState }: LoadedReplica['recovered'], replica: Replica): void {
    for (let change; (change = node.changes.at(-1)); node.changes.pop()) {
      if (
        change.last.index === last.index &&
        change.last.term === last.term &&
        change.term <= hardState.currentTerm
      )
        break
      change.step.isVoid = true
    }
    node.last = last
    node.reads.clear()
    this.#add({ name: 'expectLog', n: node, e: last })
    // A write that is gone was either dropped, which needs a committed entry, or never written.
    const held = this.#heldBy(replica)
    for (const [write, step] of node.held) {
      if (held.includes(write)) continue
      step.isVoid = true
      node.held.delete(write)
    }
    for (const write of held)
      if (!node.held.has(write)) node.held.set(write, this.#add({ name: 'keep', n: node, writes: [write] }))
  }

  #stepped(node: NodeState, replica: Replica, inputs: readonly Input[], output: Output): void {
    const { role, term, commitIndex, configurations } = replica.core.view()
    this.#recordDrops(node, replica)
    for (const input of inputs) if (input.type === 'message') this.#received(node, input.message)
    for (const message of output.messages) this.#sent(node, message)
    // A node that has just stepped down may have learned its commit index from the next leader.
    if (role === 'leader') this.#commit(term, commitIndex)
    else if (commitIndex > this.#committed.index) this.#commit(node.last.term, commitIndex)
    const { reset, entries = [] } = output.write ?? {}
    if (reset?.keepSuffix === false) {
      node.last = reset.boundary
      this.#change(node, { name: 'install', n: node, e: reset.boundary }, 0)
    }
    for (const entry of entries) {
      if (!this.terms.has(entry.term)) this.#win(node, entry, configurations.at(-1)!.configuration)
      else if (entry.index > this.terms.get(entry.term)!.tip) this.#append(entry)
      else continue
      this.#store(node, entry.term, entry.index)
    }
    for (const message of output.messagesAfterWrite) this.#sent(node, message)
    if (entries.length > 0) this.#change(node, { name: 'expectLog', n: node, e: entries.at(-1)! }, 0)
    if (role === 'candidate' && node.candidacy?.step.t !== term)
      node.candidacy = {
        step: this.#add({ name: 'campaign', n: node, t: term, isVoid: true }),
        votes: new Map(),
      }
  }

  #received({ candidacy }: NodeState, message: Message): void {
    if (message.type !== 'voteReply' || !message.granted || message.term !== candidacy?.step.t) return
    if (!candidacy.votes.has(message.from))
      candidacy.votes.set(message.from, this.#votes.get(voteKey(message))!)
  }

  #sent(node: NodeState, message: Message): void {
    const { term } = message
    if (message.type === 'appendReply' && message.success) this.#store(node, term, message.matchIndex)
    else if (message.type === 'voteReply' && message.granted)
      this.#votes.set(voteKey(message), this.#add({ name: 'vote', n: node, isVoid: true }))
    else if (message.type === 'readIndex')
      node.reads.set(message.context, [this.#add({ name: 'read', t: term, isVoid: true })])
    if (
      message.type !== 'readIndex' &&
      message.type !== 'heartbeatReply' &&
      message.type !== 'readIndexReply'
    )
      return
    for (const steps of this.disks.flatMap(({ reads }) => [...reads.values()]))
      if (steps[0].t === term && !steps.some(({ n }) => n === node))
        steps.push(this.#add({ name: 'confirm', n: node, read: steps[0], isVoid: true }))
    if (message.type !== 'readIndexReply') return
    const reader = this.disks.find(({ id, reads }) => id === message.to && reads.has(message.context))
    if (reader === undefined) return
    const steps = reader.reads.get(message.context)!
    for (const step of steps) step.isVoid = false
    reader.reads.delete(message.context)
    this.#commit(term, message.leaderCommit)
    this.#add({ name: 'answer', read: steps[0], e: this.#positionIn(term, message.index) })
  }

  #win(node: NodeState, entry: LogEntry, { voters, outgoing }: Configuration): void {
    const { step, votes } = node.candidacy!
    const others = voters
      .filter((id) => votes.has(id))
      .slice(0, majorityOf(voters.length) - Number(voters.includes(node.id)))
    step.isVoid = false
    for (const id of outgoing.length > 0 ? votes.keys() : others)
      Object.assign(votes.get(id)!, { c: node, isVoid: false })
    this.terms.set(entry.term, { leader: node, parent: node.last, tip: entry.index, commit: 0 })
    const commands = entry.kind === EntryKind.Recovery ? decodeRecovery(entry.data) : []
    this.#add({ name: 'win', n: node })
    this.#add({ name: 'expectRecovered', writes: commands.map((command) => this.#writeOf(command)!) })
  }

  #append({ term: t, index, kind, data }: LogEntry): void {
    this.terms.get(t)!.tip = index
    const write = kind === EntryKind.Command ? this.#writeOf(decodeCommand(data)) : undefined
    if (kind === EntryKind.Configuration)
      this.#add({ name: 'reconfigure', t, configuration: configurationCodec.decode(data) })
    else this.#add({ name: 'append', t, writes: write ? [write] : [] })
  }

  #store(node: NodeState, t: number, index: number): void {
    const e = this.#positionIn(t, index)
    if (index > node.last.index || this.#positionIn(node.last.term, index).term !== e.term) node.last = e
    this.#change(node, { name: 'store', n: node, t, e }, t)
  }

  /** A leader may know of a commit in an earlier term, which is not its own. */
  #commit(term: number, index: number): void {
    const log = this.terms.get(term)
    if (log === undefined || index <= Math.max(log.commit, log.parent.index)) return
    log.commit = index
    if (index > this.#committed.index) this.#committed = { term, index }
    this.#add({ name: 'commit', e: { term, index } })
  }

  #held(node: NodeState, replica: Replica, write: Write, holding: Holding): void {
    const step = { n: node, t: holding.term, writes: [write], holding }
    if (holding.quorum === 0) {
      this.#recordDrops(node, replica)
      return void node.held.set(write, this.#add({ ...step, name: 'hold' }))
    }
    const e = { term: holding.term, index: replica.heldWrites.newestPromised() }
    // The core has accepted inputs whose output comes later in the same cycle.
    void Promise.resolve().then(() => this.#add({ ...step, name: 'promise', e }))
  }

  #recordDrops(node: NodeState, replica: Replica): void {
    const held = node.held.size === 0 ? [] : this.#heldBy(replica)
    for (const write of node.held.keys()) {
      if (held.includes(write)) continue
      node.held.delete(write)
      this.#add({ name: 'drop', n: node, writes: [write], e: node.applied })
    }
  }

  #heldBy(replica: Replica): Write[] {
    return replica.heldWrites.held().map((data) => this.#writeOf(decodeCommand(data))!)
  }

  #writeOf({ fast, session, sequence, operation }: Command): Write | undefined {
    const keys = fast ? fastKeys(operation) : undefined
    const name = `${session}/${sequence}`
    // A client may retry a fast write as an ordinary one, and only that entry may survive.
    if (keys === undefined) return this.#writes.get(name)
    const value = operation.type === 'put' ? Buffer.from(operation.value).toString() : undefined
    if (!this.#writes.has(name)) this.#writes.set(name, { keys, value })
    return this.#writes.get(name)
  }

  /** The entry at an index in the log of a term's leader. */
  #positionIn(term: number, index: number): Position {
    while (term > 0 && index <= this.terms.get(term)!.parent.index) term = this.terms.get(term)!.parent.term
    return { term, index }
  }
}

function voteKey({ term, from, to, held = [] }: RequestVoteReply): string {
  return [term, from, to, ...held.map((data) => Buffer.from(data).toString('base64'))].join(' ')
}
