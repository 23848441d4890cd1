import { RaftNode, type NodeView } from '../../../src/raft/node.ts'
import {
  EntryKind,
  LOG_START,
  type LogEntry,
  type LogIndex,
  type NodeId,
  type Proposal,
} from '../../../src/raft/types.ts'
import { configurationsIn, Disk, type ModelSnapshot } from './disk.ts'
import { textOf } from './entries.ts'
import type { RaftOptions } from '../../../src/raft/state.ts'
import type { Fetch, Input, Output, SnapshotRequest, Write } from '../../../src/raft/boundary.ts'
import type { Message } from '../../../src/raft/messages.ts'

/** Observes what a server does. */
export interface ServerObserver {
  /** The server sent a message. */
  send(message: Message): void
  /** The core received an input. Its output may come only after further inputs. */
  accepted?(server: ModelServer, input: Input): void
  /** The server took a step that ended with this input. `server` has the resulting state. */
  stepped?(server: ModelServer, input: Input, output: Output): void
  persisted?(server: ModelServer, writes: readonly Write[]): void
  /** The state machine was replaced by a snapshot's. */
  installed?(server: ModelServer): void
  /** The state machine applied this entry. */
  applied?(server: ModelServer, entry: LogEntry): void
}

/**
 * A model server: a RaftNode with a driver whose delays are all controlled by the test. Actions enabled in `auto` run
 * after each step; the others must be called explicitly.
 */
export class ModelServer {
  readonly id: NodeId
  readonly options: RaftOptions
  readonly disk = new Disk()
  readonly auto = { persist: true, apply: true, fetch: true }
  /** The log as the node sees it: the disk contents plus all pending writes. */
  log: LogEntry[] = []
  pendingWrites: Write[] = []
  pendingFetches: Fetch[] = []
  pendingApply: LogEntry[] = []
  pendingSnapshots: SnapshotRequest[] = []
  /** A snapshot has taken effect, but the state machine has not been replaced yet. */
  pendingInstall = false
  /** The state machine, and its last applied entry. */
  values = new Map<string, string>()
  machineIndex: LogIndex = 0
  /** Reads that were served and refused, by id. */
  served: number[] = []
  refused: number[] = []
  readonly #observer: ServerObserver
  #held: { after: number; messages: readonly Message[] }[] = []
  #lastWriteId = 0
  #directories = 0
  #node: RaftNode | undefined
  #settling = false
  #starts = 0
  #isGathering = false
  /** The last input, if the core's output for it has not been collected. */
  #uncollected: Input | undefined

  constructor(options: RaftOptions, observer: ServerObserver) {
    this.id = options.id
    this.options = options
    this.#observer = observer
  }

  get up(): boolean {
    return this.#node !== undefined
  }

  get view(): NodeView {
    return this.#running().view()
  }

  get hasUnsentCommit(): boolean {
    return this.#running().hasUnsentCommit
  }

  /** Messages held until what they promise is on disk. */
  get held(): readonly Message[] {
    return this.#held.flatMap(({ messages }) => messages)
  }

  /** Starts from what is on disk, with the last `tail` entries in memory. */
  start(tail?: number): this {
    const seed = this.options.seed + 100 * this.#starts++
    this.#node = new RaftNode({ ...this.options, seed }, this.disk.load(tail))
    this.log = [...this.disk.entries]
    this.values = new Map(this.disk.checkpoint.values)
    this.machineIndex = this.disk.checkpoint.applied
    this.#lastWriteId = 0
    return this
  }

  /** Loses everything but the disk. The first `reachedDisk` pending writes still reach it. */
  crash(reachedDisk = 0): void {
    for (const write of this.pendingWrites.slice(0, reachedDisk)) this.disk.store(write)
    this.#node = undefined
    this.pendingWrites = []
    this.pendingFetches = []
    this.pendingApply = []
    this.pendingSnapshots = []
    this.pendingInstall = false
    this.disk.received.clear()
    this.#held = []
  }

  step(input: Input): Output {
    this.#accept(input)
    return this.#collect(input)
  }

  /** Like `step`, but within `gather` the output waits for later inputs, unless the core wants it collected. */
  give(input: Input): void {
    if (this.#accept(input) || !this.#isGathering) this.#collect(input)
  }

  /** Collects one output for all inputs that `run` gives the core, as the driver does in a cycle. */
  gather(run: () => void): void {
    this.#isGathering = true
    run()
    this.#isGathering = false
    if (this.#uncollected !== undefined) this.#collect(this.#uncollected)
  }

  #accept(input: Input): boolean {
    this.#observer.accepted?.(this, input)
    this.#uncollected = input
    return this.#running().accept(input)
  }

  #collect(input: Input): Output {
    this.#uncollected = undefined
    const output = this.#running().ready()
    if (output.write !== undefined) {
      this.log = this.disk.changed(this.log, output.write)
      this.#lastWriteId = output.write.id
      this.pendingWrites.push(output.write)
    }
    this.pendingFetches.push(...output.fetches)
    this.pendingApply.push(...output.apply)
    this.pendingSnapshots.push(...output.snapshots)
    if (output.install !== undefined) this.pendingInstall = true
    this.served.push(...output.reads)
    this.refused.push(...output.refusedReads)
    this.#observer.stepped?.(this, input, output)
    for (const message of output.messages) this.#observer.send(message)
    if (output.messagesAfterWrite.length > 0) {
      this.#held.push({ after: this.#lastWriteId, messages: output.messagesAfterWrite })
      this.#release()
    }
    this.settle()
    return output
  }

  tick(times = 1): void {
    for (let i = 0; i < times; i++) this.step({ type: 'tick' })
  }

  receive(message: Message): Output {
    return this.step({ type: 'message', message })
  }

  propose(...proposals: Proposal[]): Output['proposed'] {
    return this.step({ type: 'propose', proposals }).proposed
  }

  /** Runs the automatic actions until none are left. */
  settle(): void {
    if (this.#settling) return
    this.#settling = true
    try {
      for (;;) {
        if (this.auto.persist && this.pendingWrites.length > 0) this.persist()
        else if (this.auto.apply && this.pendingInstall) this.install()
        else if (this.auto.apply && this.pendingApply.length > 0) this.apply()
        else if (this.auto.fetch && this.pendingFetches.length > 0) this.completeFetch()
        else return
      }
    } finally {
      this.#settling = false
    }
  }

  /** Persists the first `count` pending writes, sends the messages held for them, and notifies the node. */
  persist(count = this.pendingWrites.length): void {
    const writes = this.pendingWrites.splice(0, count)
    if (writes.length === 0) return
    for (const write of writes) this.disk.store(write)
    this.#observer.persisted?.(this, writes)
    this.#release()
    this.give({ type: 'persisted', writeId: writes.at(-1)!.id })
  }

  /** Applies the first `count` pending entries. */
  apply(count = this.pendingApply.length): void {
    const entries = this.pendingApply.splice(0, count)
    if (entries.length === 0) return
    for (const entry of entries) this.#applyEntry(entry)
    this.give({ type: 'applied', upTo: entries.at(-1)!.index })
  }

  /** Completes the oldest pending fetch from disk. */
  completeFetch(): void {
    const fetch = this.pendingFetches.shift()
    if (fetch === undefined) return
    const entries: LogEntry[] = []
    let bytes = 0
    // The entries were trimmed or truncated after the request.
    if (fetch.from <= this.disk.boundary.index || fetch.from > this.disk.entries.length) {
      this.step({ type: 'fetched', fetch, previous: LOG_START, entries })
      return
    }
    for (const entry of this.disk.entries.slice(fetch.from - 1, fetch.upTo)) {
      bytes += entry.size
      if (entries.length > 0 && bytes > fetch.maxBytes) break
      entries.push(entry)
    }
    this.step({ type: 'fetched', fetch, previous: this.disk.positionAt(fetch.from - 1), entries })
  }

  /** Writes the current state machine to disk. */
  checkpoint(): void {
    // A snapshot has superseded what this state machine would write.
    if (this.disk.checkpoint.applied > this.machineIndex) return
    this.disk.checkpoint = { applied: this.machineIndex, values: new Map(this.values) }
  }

  /** Trims the log through `index`, which the checkpoint on disk covers. */
  compact(index = this.disk.checkpoint.applied): void {
    if (index <= this.disk.boundary.index || this.view.firstIndex > index || this.machineIndex < index) return
    const upTo = this.disk.positionAt(index)
    this.step({ type: 'compact', upTo })
    this.disk.boundary = upTo
  }

  /** Its checkpoint, to be sent for the oldest pending request. */
  takeSnapshot(): { request: SnapshotRequest; snapshot: ModelSnapshot } | undefined {
    const request = this.pendingSnapshots.shift()
    if (request === undefined) return undefined
    const { checkpoint, entries } = this.disk
    const position = this.disk.positionAt(checkpoint.applied)
    const before = entries.slice(0, checkpoint.applied)
    return {
      request,
      snapshot: { from: this.id, term: request.term, position, checkpoint, entries: before },
    }
  }

  /** Stores a received snapshot on disk, next to the active state. */
  receiveSnapshot(snapshot: ModelSnapshot): Output {
    const directory = `state-${++this.#directories}`
    this.disk.received.set(directory, snapshot)
    const { from, term, position, entries } = snapshot
    const configuration = configurationsIn(entries).at(-1)
    return this.step({
      type: 'snapshotReceived',
      snapshot: { from, term, position, configuration, directory },
    })
  }

  /** Replaces the state machine with the state on disk. */
  install(): void {
    const { applied, values } = this.disk.checkpoint
    this.pendingInstall = false
    this.pendingApply = []
    this.values = new Map(values)
    this.machineIndex = applied
    this.#observer.installed?.(this)
    this.step({ type: 'applied', upTo: applied })
  }

  #applyEntry(entry: LogEntry): void {
    this.machineIndex = entry.index
    applyTo(this.values, entry)
    this.#observer.applied?.(this, entry)
  }

  /** Sends the messages that were waiting for writes now on disk. */
  #release(): void {
    const oldestWaiting = this.pendingWrites[0]?.id ?? Infinity
    while (this.#held.length > 0 && this.#held[0]!.after < oldestWaiting) {
      for (const message of this.#held.shift()!.messages) this.#observer.send(message)
    }
  }

  #running(): RaftNode {
    if (this.#node === undefined) throw new Error(`${this.id} is down`)
    return this.#node
  }
}

/** Applies a command to the state machine's values. */
export function applyTo(values: Map<string, string>, entry: LogEntry): void {
  const [verb, key, value] = entry.kind === EntryKind.Command ? textOf(entry).split(' ') : []
  if (verb === 'set') values.set(key!, value!)
  if (verb === 'delete') values.delete(key!)
}
