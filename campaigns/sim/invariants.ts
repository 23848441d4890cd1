import { decodeServerFrame } from '../../src/wire/exchange/frames.ts'
import { decodeLogState, type LogState } from '../../src/wire/log/log-state.ts'
import { STATE_KEY } from '../../src/storage/log/log-records.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { canDecide } from '../../test/raft/support/majorities.ts'
import {
  EntryKind,
  type LogEntry,
  type LogIndex,
  type LogPosition,
  type NodeId,
  type Term,
} from '../../src/raft/types.ts'
import type { Input, LogReset, Output } from '../../src/raft/boundary.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { NodeView } from '../../src/raft/node.ts'
import type { RecoveredLog } from '../../src/storage/log/log-store.ts'
import type { ApplyResult } from '../../src/kv/types.ts'
import type { Change } from './engine/rows.ts'
import { EntryTree } from './entry-tree.ts'
import { Shadow } from './shadow.ts'

const LOG_STATE = Buffer.from(STATE_KEY).toString('latin1')

/** The result of an entry on the first node that applied it. All other nodes must get the same result. */
interface Applied {
  readonly outcome: string
  readonly hash: string
}

/**
 * Checks the guarantees of Figure 3.2, and the properties they rely on, across all nodes after every step. It trusts
 * no node: it derives what is committed from the contents of the disks.
 */
export class Invariants {
  /** The number of steps checked. */
  steps = 0
  /** The number of snapshots installed. */
  installs = 0
  readonly shadows: Map<NodeId, Shadow>
  /** The number of role transitions of each kind. */
  readonly transitions = new Map<string, number>()
  /** The winner of each term's election. */
  readonly leaders = new Map<Term, NodeId>()
  readonly #tree: EntryTree
  readonly #broken: (rule: string, what: string) => void
  /** The checksum of each entry that any node knows to be committed. Index 0 is the start of the log. */
  readonly #committed: number[] = [0]
  /** The term in which each of those entries was committed. */
  readonly #committedIn: Term[] = [0]
  readonly #applied: (Applied | undefined)[] = []
  readonly #votes = new Map<string, NodeId>()
  readonly #founders: readonly NodeId[]
  /** The disks that nodes have lost. What they acknowledged before counts toward a majority. */
  readonly #lost: Shadow[] = []

  /** @param broken called with the violated rule and a description */
  constructor(ids: readonly NodeId[], broken: (rule: string, what: string) => void, founders = ids) {
    this.#founders = founders
    this.shadows = new Map(ids.map((id) => [id, new Shadow(id, configurationOf(founders))]))
    this.#broken = broken
    this.#tree = new EntryTree((what) => broken('log matching', what))
  }

  /** The last entry that any node knows to be committed. */
  get committedIndex(): LogIndex {
    return this.#committed.length - 1
  }

  // ---- node events ----

  /** A node has started from its disk. Nothing that it promised may be missing. */
  started(id: NodeId, found: RecoveredLog, appliedIndex: LogIndex): void {
    const node = this.shadows.get(id)!
    const { currentTerm, votedFor } = found.hardState
    for (const entry of found.tail) if (!this.#tree.has(entry)) this.#tree.add(entry, undefined)
    node.durable = this.#tree.path(found.last.index, found.last.checksum, node.durable)
    node.durableTerm = currentTerm
    node.durableVote = votedFor
    node.log = node.durable.slice()
    const { promised, promisedTerm, promisedVote } = node
    if (currentTerm < promisedTerm) {
      this.#fail(
        'promises kept',
        `${id} restarted in term ${currentTerm} after making a promise in term ${promisedTerm}`,
      )
    } else if (currentTerm === promisedTerm && promisedVote !== undefined && votedFor !== promisedVote) {
      this.#fail(
        'promises kept',
        `${id} restarted without its vote for ${promisedVote} in term ${promisedTerm}`,
      )
    }
    if (node.durable[promised.index] !== promised.checksum) {
      this.#fail('promises kept', `${id} restarted without entry ${promised.index}, which it acknowledged`)
    }
    if (appliedIndex < node.checkpointIndex) {
      this.#fail(
        'checkpoints',
        `${id} restarted at entry ${appliedIndex}, before checkpoint ${node.checkpointIndex}`,
      )
    }
    // A start may trim the log to a checkpoint that the crash interrupted, but that turned out to be complete.
    if (node.boundaryIndex > appliedIndex)
      this.#fail(
        'compaction',
        `${id} restarted at entry ${appliedIndex}, but its log starts after ${node.boundaryIndex}`,
      )
    if (appliedIndex > this.committedIndex) {
      this.#fail('state machine safety', `${id} applied entry ${appliedIndex}, which no node has committed`)
    }
    node.configuration = found.configurations.at(-1)?.configuration ?? configurationOf(this.#founders)
    node.up = true
    node.role = 'follower'
    node.leader = undefined
    node.term = currentTerm
    node.commitIndex = node.lastApplied = node.machineIndex = node.checkpointIndex = appliedIndex
  }

  /** A stopped node gets an empty disk, or one that it had before. Returns what is known about the one it loses. */
  diskSwapped(id: NodeId, shadow = new Shadow(id, configurationOf(this.#founders))): Shadow {
    const lost = this.shadows.get(id)!
    this.#lost.push(lost)
    this.shadows.set(id, shadow)
    // Election safety still holds across disks, and is checked separately.
    for (const name of this.#votes.keys()) if (name.startsWith(`${id} `)) this.#votes.delete(name)
    return lost
  }

  stopped(id: NodeId): void {
    const node = this.shadows.get(id)!
    node.up = false
    node.reads.clear()
    node.role = 'follower'
    node.leader = undefined
  }

  /** The core took a step. */
  stepped(id: NodeId, inputs: readonly Input[], output: Output, view: NodeView): void {
    this.steps++
    const node = this.shadows.get(id)!
    const reset = output.write?.reset
    if (reset !== undefined) this.#reset(node, reset)
    for (const input of inputs) {
      if (input.type === 'readIndex' && !input.isEarly) node.reads.set(input.id, this.committedIndex)
      if (input.type === 'compact' && input.upTo.index > node.checkpointIndex) {
        this.#fail(
          'compaction',
          `${id} trimmed its log to ${input.upTo.index}, past its checkpoint at ${node.checkpointIndex}`,
        )
      }
      if (
        view.role === 'leader' &&
        input.type === 'readIndex' &&
        input.now !== undefined &&
        output.reads.includes(input.id)
      )
        this.#checkLeaseRead(id, view.term)
    }
    this.#checkReads(node, output, view)
    const entries = output.write?.entries
    if (entries !== undefined && entries.length > 0) this.#written(node, entries, view)
    if (view.lastIndex !== node.log.length - 1) {
      this.#fail(
        'log',
        `${id}: the log ends at ${view.lastIndex}, but its writes end at ${node.log.length - 1}`,
      )
    }
    if (view.term < node.term) this.#fail('terms', `${id}: the term decreased to ${view.term}`)
    if (view.commitIndex < node.commitIndex) this.#fail('commitIndex', `${id}: commitIndex decreased`)
    if (view.lastApplied < node.lastApplied) this.#fail('lastApplied', `${id}: lastApplied decreased`)
    if (view.lastApplied > view.commitIndex)
      this.#fail('lastApplied', `${id}: lastApplied exceeds commitIndex`)
    if (view.role === 'leader' && (node.role !== 'leader' || node.term !== view.term))
      this.#checkNewLeader(node, view)
    const before = node.commitIndex
    if (view.role !== node.role) {
      const name = `${node.role} → ${view.role}`
      this.transitions.set(name, (this.transitions.get(name) ?? 0) + 1)
    }
    node.role = view.role
    node.term = view.term
    node.leader = view.leader
    node.commitIndex = view.commitIndex
    node.lastApplied = view.lastApplied
    for (let index = before + 1; index <= view.commitIndex; index++) this.#checkCommit(node, index)
    if (view.role === 'leader' && view.commitIndex > before) this.#checkCommitRule(node)
    // Entries committed in this step were committed under the previous configuration.
    node.configuration = view.configurations.at(-1)!.configuration
  }

  /** A message is sent. It must not promise anything that is not on the sender's disk (§3.8). */
  sent(message: Message): void {
    const { from, to, term, type } = message
    const node = this.shadows.get(from)!
    if (type === 'vote' || (type === 'voteReply' && message.granted)) {
      const vote = type === 'vote' ? from : to
      const name = `${from} ${term}`
      const before = this.#votes.get(name)
      if (before !== undefined && before !== vote) {
        this.#fail('one vote a term', `${from} voted for both ${before} and ${vote} in term ${term}`)
      }
      this.#votes.set(name, vote)
      const kept = node.durableTerm === term ? node.durableVote === vote : node.durableTerm > term
      if (!kept)
        this.#fail('promises kept', `${from} voted for ${vote} in term ${term} before persisting the vote`)
      this.#recordPromise(node, term, vote)
    } else if (type === 'appendReply' && message.success) {
      if (node.durableTerm < term) {
        this.#fail('promises kept', `${from} acknowledged entries in term ${term} before persisting the term`)
      }
      this.#recordPromise(node, term, undefined)
      this.#recordAck(node, message.matchIndex)
    }
  }

  /** A batch was written to the node's log on disk. */
  logWritten(id: NodeId, changes: readonly Change[], durable: boolean): void {
    if (!durable) return
    const node = this.shadows.get(id)!
    for (const [key, value] of changes) {
      if (key !== LOG_STATE || value === undefined) continue
      const state = decodeLogState(value.subarray(4))
      node.durableTerm = state.currentTerm
      node.durableVote = state.votedFor
      node.durable = this.#tree.path(state.lastIndex, state.lastChecksum, node.durable)
      this.#checkLogStart(node, state)
    }
  }

  /** The state machine applied an entry. */
  applied(id: NodeId, entry: LogEntry, result: ApplyResult, hash: string): void {
    this.steps++
    const node = this.shadows.get(id)!
    const { index, checksum } = entry
    if (index !== node.machineIndex + 1)
      this.#fail('apply order', `${id} applied entry ${index} after entry ${node.machineIndex}`)
    node.machineIndex = index
    if (this.#committed[index] !== checksum) {
      this.#fail('state machine safety', `${id} applied an entry ${index} that is not the committed one`)
    }
    if (node.durable[index] !== checksum) {
      this.#fail('apply what is durable', `${id} applied entry ${index}, which is not on its own disk`)
    }
    const outcome = outcomeOf(entry, result)
    const known = this.#applied[index]
    if (known === undefined) {
      this.#applied[index] = { outcome, hash }
    } else {
      if (known.outcome !== outcome) {
        this.#fail(
          'state machine safety',
          `${id} got ${outcome} for entry ${index}, but other nodes got ${known.outcome}`,
        )
      }
      if (known.hash !== hash) this.#fail('equal state', `${id} has a different state after entry ${index}`)
    }
  }

  /**
   * A snapshot is installed. Its state must match that of all nodes at that entry, and the log on disk must already
   * reflect it.
   */
  installed(id: NodeId, { index, checksum }: LogPosition, hash: string): void {
    this.steps++
    this.installs++
    const node = this.shadows.get(id)!
    if (this.#committed[index] !== checksum) {
      this.#fail(
        'state machine safety',
        `${id} installed a snapshot at an entry ${index} that is not the committed one`,
      )
    }
    if (node.boundaryIndex < index || node.durable[index] !== checksum) {
      this.#fail('one batch makes it count', `${id} installed a snapshot before resetting its log on disk`)
    }
    if (index <= node.machineIndex) {
      this.#fail(
        'state machine safety',
        `${id} went back from entry ${node.machineIndex} to a snapshot at ${index}`,
      )
    }
    const known = this.#applied[index]
    if (known !== undefined && known.hash !== hash) {
      this.#fail('equal state', `${id} has a different state after the snapshot at entry ${index}`)
    }
    node.machineIndex = index
  }

  checkpointWritten(id: NodeId, index: LogIndex): void {
    const node = this.shadows.get(id)!
    // Ignore a checkpoint that was still being written when a snapshot replaced its store.
    node.checkpointIndex = Math.max(node.checkpointIndex, index)
  }

  // ---- rules ----

  /**
   * The log is reset to start after a snapshot. The snapshot must cover everything the node committed, and either
   * cover or conflict with everything it acknowledged.
   */
  #reset(node: Shadow, { boundary, keepSuffix }: LogReset): void {
    const { index, checksum } = boundary
    if (index <= node.commitIndex) {
      this.#fail(
        'committed entries stay',
        `${node.id} reset its log to ${index}, but its commit index is ${node.commitIndex}`,
      )
    }
    if (keepSuffix !== (node.log[index] === checksum)) {
      const what = keepSuffix ? 'kept entries that conflict with' : 'dropped the entries after'
      this.#fail('snapshots', `${node.id} ${what} the snapshot at entry ${index}`)
    }
    if (keepSuffix) return
    const before = node.log
    node.log = this.#tree.path(index, checksum, before.slice())
    // Entries that conflict with the snapshot were never committed. None of the others may be lost.
    let kept = node.promised.index
    while (node.log[kept] !== before[kept]) kept--
    node.promised = { index: kept, checksum: node.log[kept]! }
  }

  /** On disk, the log must start no later than its checkpoint, or at the position of a newly installed snapshot. */
  #checkLogStart(node: Shadow, { boundary, stateDirectory }: LogState): void {
    if (stateDirectory !== node.stateDirectory) {
      node.stateDirectory = stateDirectory
      node.checkpointIndex = boundary.index
    } else if (node.up && boundary.index > node.checkpointIndex) {
      this.#fail(
        'compaction',
        `the log of ${node.id} starts after ${boundary.index}, but its checkpoint is at ${node.checkpointIndex}`,
      )
    }
    node.boundaryIndex = boundary.index
  }

  /** A linearizable read sees everything that was committed anywhere before it arrived (§6.4). */
  #checkReads({ id, reads }: Shadow, output: Output, { lastApplied }: NodeView): void {
    for (const read of output.reads) {
      const needed = reads.get(read) ?? 0
      if (lastApplied < needed)
        this.#fail(
          'read index',
          `${id} served a read at entry ${lastApplied}, but ${needed} was committed before the read`,
        )
      reads.delete(read)
    }
    for (const read of output.refusedReads) reads.delete(read)
  }

  /** While a lease is valid, no other leader can have been elected (§6.4.1). */
  #checkLeaseRead(id: NodeId, term: Term): void {
    for (const [later, leader] of this.leaders) {
      if (later > term) this.#fail('leases', `${id} served a lease read, but ${leader} leads term ${later}`)
    }
  }

  #written(node: Shadow, entries: readonly LogEntry[], view: NodeView): void {
    const first = entries[0]!.index
    if (view.role === 'leader' && first !== node.log.length) {
      this.#fail('leader append-only', `${node.id} overwrote entry ${first} of ${node.log.length - 1}`)
    }
    if (first <= node.commitIndex) {
      this.#fail(
        'committed entries stay',
        `${node.id} replaced entry ${first}, but its commit index is ${node.commitIndex}`,
      )
    }
    if (node.promised.index >= first) {
      node.promised = { index: first - 1, checksum: node.log[first - 1]! }
    }
    let before = node.log[first - 1]
    node.log.length = first
    for (const entry of entries) {
      if (view.role === 'leader' && entry.term !== view.term) {
        this.#fail(
          'leader append-only',
          `${node.id} appended an entry of term ${entry.term} in term ${view.term}`,
        )
      }
      this.#tree.add(entry, before)
      node.log.push(entry.checksum)
      before = entry.checksum
    }
  }

  /** Election safety and leader completeness. */
  #checkNewLeader(node: Shadow, view: NodeView): void {
    // The log of a new cluster holds nothing but its first leader's own entry.
    if (node.log.length <= 2 && view.term <= this.#committedIn.at(-1)! && this.#lost.length > 0)
      this.#fail('one cluster', `${node.id} leads term ${view.term} of a second cluster`)
    const known = this.leaders.get(view.term)
    if (known !== undefined && known !== node.id) {
      this.#fail('election safety', `${known} and ${node.id} both lead term ${view.term}`)
    }
    this.leaders.set(view.term, node.id)
    // Delayed votes can elect a leader for a term that others have already left. It need not have what they committed
    // since.
    let last = this.committedIndex
    while (this.#committedIn[last]! >= view.term) last--
    if (node.log[last] !== this.#committed[last]) {
      this.#fail('leader completeness', `${node.id} leads term ${view.term} without committed entry ${last}`)
    }
  }

  /** An entry that a node considers committed must be on a majority of disks, and identical everywhere. */
  #checkCommit(node: Shadow, index: LogIndex): void {
    const checksum = node.log[index]!
    const known = this.#committed[index]
    if (known !== undefined) {
      if (known !== checksum)
        this.#fail('state machine safety', `${node.id} committed a different entry ${index}`)
      return
    }
    const holds = (id: NodeId): boolean =>
      [this.shadows.get(id)!, ...this.#lost].some(
        (disk) => disk.id === id && disk.durable[index] === checksum,
      )
    if (!canDecide(node.configuration, holds)) {
      const holders = [...this.shadows.keys()].filter(holds).length
      this.#fail('commit', `${node.id} committed entry ${index}, which is on only ${holders} disks`)
    }
    for (const other of this.shadows.values()) {
      if (other.role === 'leader' && other.term > node.term && other.log[index] !== checksum) {
        this.#fail('leader completeness', `${other.id}, which leads term ${other.term}, lacks entry ${index}`)
      }
    }
    this.#committed[index] = checksum
    this.#committedIn[index] = node.term
  }

  /**
   * A leader counts replicas only for entries of its own term; earlier entries are committed along with them
   * (§3.6.2).
   */
  #checkCommitRule({ id, log, term, commitIndex }: Shadow): void {
    const own = this.#tree.termOf(commitIndex, log[commitIndex]!)
    if (own !== term) {
      this.#fail(
        'commit',
        `${id}, which leads term ${term}, committed entry ${commitIndex} of term ${own} by counting replicas`,
      )
    }
  }

  #recordPromise(node: Shadow, term: Term, vote: NodeId | undefined): void {
    if (term > node.promisedTerm) {
      node.promisedTerm = term
      node.promisedVote = vote
    } else if (term === node.promisedTerm) {
      node.promisedVote ??= vote
    }
  }

  #recordAck(node: Shadow, index: LogIndex): void {
    const checksum = node.durable[index]
    if (checksum === undefined) {
      this.#fail('promises kept', `${node.id} acknowledged entry ${index} before persisting it`)
    } else if (index > node.promised.index && node.log[index] === checksum) {
      node.promised = { index, checksum }
    }
  }

  /** A node sends a frame to a library client. */
  responded(id: NodeId, frame: Uint8Array, revision: number): void {
    for (const { body } of decodeServerFrame(frame).responses) {
      if (body.type === 'result') this.checkOwnWrite(id, body.result.revision, revision)
    }
  }

  /** A client that has written through a node must be able to read the write there. */
  checkOwnWrite(id: NodeId, written: number, revision: number): void {
    if (written > revision)
      this.#fail('own writes', `${id} responded with revision ${written}, but is only at ${revision}`)
  }

  #fail(rule: string, what: string): void {
    this.#broken(rule, what)
  }
}

function outcomeOf(entry: LogEntry, result: ApplyResult): string {
  if ('code' in result) return result.code
  const kind = entry.kind === EntryKind.Command ? 'result' : 'done'
  return `${kind} ${result.revision} ${result.succeeded} ${result.session}`
}
