import { createHash } from 'node:crypto'
import type { Clock } from '../../common/clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Replica } from '../../replica/replica.ts'
import { type RequiredPermissions, ANY_USER } from '../../kv/access/permissions.ts'
import type { CallGuards } from '../../requests/call-guard.ts'
import type { Callers } from '../../requests/callers.ts'
import type { ResponseBudget } from '../../rpc/response-budget.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import type { Method } from '../../requests/request.ts'
import type { TransferLeadershipRequest, TransferLeadershipResponse } from '../../wire/admin/cluster.ts'
import { writeLease } from '../../wire/keys/leases.ts'
import type { MembersRequest, MembersResponse } from '../../wire/admin/members.ts'
import { keyAfter, WHOLE_RANGE } from '../../wire/keys/range.ts'
import { Writer } from '../../wire/encoding/protobuf.ts'
import { GracePeriods } from '../queue/grace-periods.ts'
import { errorOf, errors } from './errors.ts'
import { type EtcdStore, hasCredentials } from './store.ts'
import type { Header } from './messages.ts'
import type { Admission } from '../../requests/admission.ts'
import type { NodeCondition } from '../../replica/health/conditions.ts'

/** The timeout for this node to receive the cluster's data, in milliseconds. */
const SERVING_WAIT_MS = 3000

/** The timeout for replaying the log while a leader is known, in milliseconds since startup. */
const REPLAY_WAIT_MS = 10_000

export interface EtcdNodeDeps {
  readonly id: NodeId
  readonly clusterId: Uint8Array
  readonly store: EtcdStore
  readonly replica: Replica
  readonly conditions: () => readonly NodeCondition[]
  readonly callers: Pick<Callers, 'userOf'>
  readonly clock: Clock
  readonly electionMs: number
  /** Cluster administration methods, which only the leader handles. */
  readonly atLeader: {
    readonly members: Method<MembersRequest, MembersResponse>
    readonly transfer: Method<TransferLeadershipRequest, TransferLeadershipResponse>
  }
  /** Maximum size of a write request, in bytes. */
  readonly maxRequestBytes: number
  /** Maximum number of conditions in a transaction, and of operations in each branch. */
  readonly maxTxnOps: number
  /** The node's memory budget for large responses. */
  readonly budget: ResponseBudget
  readonly admission: Admission
  readonly guards: CallGuards
}

/** A node as seen through the etcd API: its response headers, and the state that the services share. */
export class EtcdNode {
  readonly deps: EtcdNodeDeps
  readonly store: EtcdStore
  readonly replica: Replica
  readonly clock: Clock
  readonly budget: ResponseBudget
  readonly gracePeriods: GracePeriods
  readonly #clusterId: bigint
  readonly #memberId: bigint
  /** The constant header fields, pre-encoded. */
  readonly #ids: Uint8Array
  /** The highest revision that this node has reported to a client. The node may not have applied it yet. */
  #reportedRevision = 0
  #requestedCompaction = 0
  /** Until this time, calls that use the local state wait for the node to catch up. */
  #startingUntil: number
  readonly #startedAt: number

  constructor(deps: EtcdNodeDeps) {
    this.deps = deps
    this.store = deps.store
    this.replica = deps.replica
    this.clock = deps.clock
    this.budget = deps.budget
    this.gracePeriods = new GracePeriods(deps.clock)
    this.#startedAt = deps.clock.now()
    this.#startingUntil = this.#startedAt + SERVING_WAIT_MS
    this.#clusterId = int63Of(deps.clusterId)
    this.#memberId = BigInt(memberIdOf(deps.id))
    const writer = new Writer(32)
    writeLease(writer, 1, this.#clusterId)
    writeLease(writer, 2, this.#memberId)
    this.#ids = writer.finish()
  }

  /** The highest revision known to this node. */
  get revision(): number {
    return Math.max(this.#reportedRevision, this.replica.machine.revision)
  }

  /** True if a serializable read may use the local state, which must have every revision that this node has reported. */
  mayReadLocally({ needsCurrentReads }: Caller): boolean {
    const { isStale, machine, status } = this.replica
    if (needsCurrentReads === true && isStale && status.leader !== undefined) return false
    return machine.revision >= this.#reportedRevision
  }

  /**
   * The compaction revision as etcd clients see it; 0 if never compacted. They cannot read older revisions, but can
   * still watch all changes from this one on. Balsa can read one revision further back, but discards the changes that
   * produced it.
   *
   * Never exceeds the latest revision, because a paginated list requests that revision by number.
   */
  get compactRevision(): number {
    const { compactedRevision, revision } = this.replica.machine
    return Math.max(
      this.#requestedCompaction,
      compactedRevision > 0 ? Math.min(compactedRevision + 1, revision) : 0,
    )
  }

  /** Records a compaction requested through this node, which may not have applied it yet. */
  set compactRevision(revision: number) {
    this.#requestedCompaction = Math.max(this.#requestedCompaction, revision)
  }

  /**
   * Rejects with EtcdError if etcd clients can no longer read this revision. A follower checks with the leader.
   *
   * @param key any key that the caller may read
   */
  async checkReadable(revision: number, key: Uint8Array, caller: Caller): Promise<void> {
    if (revision < this.compactRevision) throw errors.compacted
    if (revision === 0 || this.replica.status.role === 'leader') return
    // Subtract one, because Balsa can read one revision further back. Revisions start at 1.
    const { lineage, compactedRevision } = this.replica.machine
    const oldest = lineage.beyondGap(Math.max(1, revision - 1, compactedRevision))
    await this.store.read({ keys: [key], consistency: 'linearizable', revision: oldest }, caller)
  }

  /**
   * Rejects with EtcdError if the caller lacks a permission, according to this node's applied state.
   *
   * @param needs the required permissions. Default: any authenticated user
   */
  async check(caller: Caller, needs: RequiredPermissions = ANY_USER): Promise<void> {
    await this.whenServing()
    const user = await this.deps.callers.userOf(caller)
    const refusal = this.replica.machine.accessControl.refusalOf(user, needs)
    if (refusal !== undefined) throw errorOf(refusal, hasCredentials(caller))
  }

  /**
   * Rejects with EtcdError if this node does not have the cluster's keys and users, or has been removed. Clients
   * retry that error on another node. Waits briefly first, because the nodes of a new cluster have no data until
   * their first election, and a restarted node does not know the latest users and members.
   */
  async whenServing(refusal = errors.noLeader): Promise<void> {
    const { replica } = this
    const isServing = (): boolean => replica.servingGuard.refusal === undefined
    if (!isServing() && !(await replica.waits.until(isServing, SERVING_WAIT_MS))) throw refusal
    const startingMs = this.#startingUntil - this.clock.now()
    if (startingMs > 0 && !replica.isReady) await replica.waits.until(() => replica.isReady, startingMs)
    this.#startingUntil = -Infinity
    await this.whenReplayed()
  }

  /**
   * A node restarts from its last checkpoint, and etcd's clients rely on a node never going back in time. Only a leader
   * can tell it which entries of its log to apply, so without one it waits no longer than for an election.
   */
  async whenReplayed(): Promise<void> {
    const { clock, replica } = this
    const isOver = (): boolean => {
      const limitMs = replica.status.leader === undefined ? SERVING_WAIT_MS : REPLAY_WAIT_MS
      return replica.toReplay === 0 || replica.isStopping || clock.now() - this.#startedAt >= limitMs
    }
    if (!isOver()) await replica.waits.until(isOver, REPLAY_WAIT_MS)
  }

  /** Reads the cluster's revision from the leader. It needs permission to read `key`. Rejects with EtcdError. */
  async clusterRevision(key: Uint8Array, caller: Caller): Promise<number> {
    const range = { ...WHOLE_RANGE, from: key, to: keyAfter(key), countOnly: true }
    return (await this.store.read({ keys: [], range, consistency: 'linearizable', revision: 0 }, caller))
      .revision
  }

  /** From now on, no response has an older revision. Serializable reads go to the leader until this node has it. */
  report(revision: number): void {
    if (revision > this.#reportedRevision) this.#reportedRevision = revision
  }

  /**
   * Builds a response header.
   *
   * @param revision defaults to the latest revision
   */
  header(revision = this.revision): Header {
    this.report(revision)
    return {
      cluster_id: String(this.#clusterId),
      member_id: String(this.#memberId),
      revision,
      raft_term: this.replica.status.term,
    }
  }

  /** Encodes a response header as field 1. */
  writeHeader(writer: Writer, revision: number): void {
    if (revision > this.#reportedRevision) this.#reportedRevision = revision
    const header = writer.begin(1)
    writer.raw(this.#ids)
    writer.optionalUint(3, revision)
    writer.optionalUint(4, this.replica.status.term)
    writer.end(header)
  }
}

/** Derives a member ID from a node name. etcd clients identify members by number. */
export function memberIdOf(id: NodeId): string {
  return String(int63Of(createHash('sha256').update(id).digest()))
}

/** Reads the leading bytes as a non-negative number that also fits in a signed 64-bit integer. */
export function int63Of(bytes: Uint8Array): bigint {
  return Buffer.from(bytes).readBigUInt64BE() >> 1n
}
