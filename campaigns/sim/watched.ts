import type { RangeQuery } from '../../src/wire/keys/range.ts'
import type { LiveRows } from '../../src/kv/rows/row-directory.ts'
import type { RetentionPolicy } from '../../src/kv/history/retention.ts'
import type {
  ApplyResult,
  Checkpoint,
  HeldLease,
  PastRead,
  RangeRead,
  StateMachine,
  Operation,
} from '../../src/kv/types.ts'
import type { KeyRangeSet } from '../../src/kv/access/key-ranges.ts'
import type { KeyEntry } from '../../src/wire/types.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { IndexedConfiguration } from '../../src/raft/configuration.ts'
import type { LogEntry, LogIndex, LogPosition, NodeId } from '../../src/raft/types.ts'
import type {
  SnapshotSource,
  SnapshotTransfer,
  Refusal,
  Transport,
  TransportHandler,
} from '../../src/transport/transport.ts'
import type { MessageListener, MessageStream } from '../../src/rpc/message-stream.ts'
import type { TimesQuery } from '../../src/wire/keys/times.ts'

export interface MachineWatcher {
  applied(entry: LogEntry, result: ApplyResult, hash: string): void
  checkpointWritten(index: LogIndex): void
  unloaded(): void
  /** Called for each part of an entry. True makes it take another turn. */
  isSlow(): boolean
}

/** Wraps a state machine and reports every applied entry to a watcher. */
export class WatchedMachine implements StateMachine {
  readonly #machine: StateMachine
  readonly #watcher: MachineWatcher
  readonly #indexScale: number
  #frozen: Checkpoint | undefined
  #isStalled = false

  /** @param indexScale makes the index appear this many times as large */
  constructor(machine: StateMachine, watcher: MachineWatcher, indexScale = 1) {
    this.#indexScale = indexScale
    this.#machine = machine
    this.#watcher = watcher
  }

  applyPart(entry: LogEntry): ApplyResult | undefined {
    this.#isStalled = this.#watcher.isSlow()
    const result = this.#isStalled ? undefined : this.#machine.applyPart(entry)
    if (result !== undefined) this.#watcher.applied(entry, result, this.#machine.stateHash())
    return result
  }

  get isUnloaded(): boolean {
    return this.#machine.isUnloaded
  }

  unload(): void {
    this.#watcher.unloaded()
    this.#machine.unload()
  }

  get isBusy(): boolean {
    return this.#isStalled || this.#machine.isBusy
  }

  get applied(): LogPosition {
    return this.#machine.applied
  }

  get configuration(): IndexedConfiguration | undefined {
    return this.#machine.configuration
  }

  get revision(): number {
    return this.#machine.revision
  }

  get compactedRevision(): number {
    return this.#machine.compactedRevision
  }

  get accessControl() {
    return this.#machine.accessControl
  }

  get quotas() {
    return this.#machine.quotas
  }

  sizeOf(key: Uint8Array): number {
    return this.#machine.sizeOf(key)
  }

  hasQuota(keys: readonly string[]): boolean {
    return this.#machine.hasQuota(keys)
  }

  takeQuotaViolations() {
    return this.#machine.takeQuotaViolations()
  }

  get events() {
    return this.#machine.events
  }

  get archiveAndStandby() {
    return this.#machine.archiveAndStandby
  }

  readTimes(query: TimesQuery) {
    return this.#machine.readTimes(query)
  }

  keysFrom(from: Uint8Array, limit: number) {
    return this.#machine.keysFrom(from, limit)
  }

  get lineage() {
    return this.#machine.lineage
  }

  get featureLevel(): number {
    return this.#machine.featureLevel
  }

  get clusterTimeMs(): number {
    return this.#machine.clusterTimeMs
  }

  get indexUsage() {
    const [usage, scale] = [this.#machine.indexUsage, this.#indexScale]
    return {
      ...usage,
      liveBytes: usage.liveBytes * scale,
      nominalBytes: usage.nominalBytes * scale,
      totalBytes: usage.totalBytes * scale,
    }
  }

  get historyUsage() {
    const usage = this.#machine.historyUsage
    return { ...usage, indexBytes: usage.indexBytes * this.#indexScale }
  }

  get spareRowBytes(): number {
    return this.#machine.spareRowBytes
  }

  maintainMemory(nowMs: number, spareBytes: number): boolean {
    // In every fifth second, the index appears to need the spare memory.
    return this.#machine.maintainMemory(nowMs, nowMs % 5000 < 4000 ? spareBytes : 0)
  }

  get cacheUsage() {
    return this.#machine.cacheUsage
  }

  get sessionCount(): number {
    return this.#machine.sessionCount
  }

  isSafeSession(id: number, user: string | undefined): boolean {
    return this.#machine.isSafeSession(id, user)
  }

  hasRoom(session: number): boolean {
    return this.#machine.hasRoom(session)
  }

  get responseBytes(): number {
    return this.#machine.responseBytes * this.#indexScale
  }

  idleSessions(bytes: number) {
    return this.#machine.idleSessions(bytes / this.#indexScale)
  }

  weightOf(operation: Operation): number {
    return this.#machine.weightOf(operation)
  }

  get leases() {
    return this.#machine.leases
  }

  get inspector(): StateMachine['inspector'] {
    return this.#machine.inspector
  }

  keysOf(lease: HeldLease): readonly Uint8Array[] {
    return this.#machine.keysOf(lease)
  }

  keyPageOf(...args: Parameters<StateMachine['keyPageOf']>): ReturnType<StateMachine['keyPageOf']> {
    return this.#machine.keyPageOf(...args)
  }

  forbiddenKeys(lease: HeldLease, reach: KeyRangeSet | undefined): readonly Uint8Array[] {
    return this.#machine.forbiddenKeys(lease, reach)
  }

  otherUsersKeys(lease: HeldLease, reach: KeyRangeSet | undefined): readonly Uint8Array[] {
    return this.#machine.otherUsersKeys(lease, reach)
  }

  get unwrittenBytes(): number {
    return this.#machine.unwrittenBytes
  }

  get unwrittenMemoryBytes(): number {
    return this.#machine.unwrittenMemoryBytes
  }

  get space() {
    return this.#machine.space
  }

  rowRanges() {
    return this.#machine.rowRanges()
  }

  stateHash(): string {
    return this.#machine.stateHash()
  }

  get(key: Uint8Array): KeyEntry | undefined {
    return this.#machine.get(key)
  }

  readAt(keys: readonly Uint8Array[], revision: number, maxBytes: number): PastRead {
    return this.#machine.readAt(keys, revision, maxBytes)
  }

  changesFrom(revision: number, shown?: number): ReturnType<StateMachine['changesFrom']> {
    return this.#machine.changesFrom(revision, shown)
  }

  replacedAt(position: number): ReturnType<StateMachine['replacedAt']> {
    return this.#machine.replacedAt(position)
  }

  readRange(query: RangeQuery, revision: number, maxBytes: number): RangeRead {
    return this.#machine.readRange(query, revision, maxBytes)
  }

  compactionTarget(policy: RetentionPolicy): number | undefined {
    const maxIndexBytes = (policy.maxIndexBytes ?? Infinity) / this.#indexScale
    return this.#machine.compactionTarget({ ...policy, maxIndexBytes })
  }

  freeze(): Checkpoint | undefined {
    const checkpoint = this.#machine.freeze()
    if (checkpoint !== undefined) this.#frozen = checkpoint
    return checkpoint
  }

  checkpointWritten(): boolean {
    if (!this.#machine.checkpointWritten()) return false
    if (this.#frozen!.isComplete) this.#watcher.checkpointWritten(this.#frozen!.upTo.index)
    return true
  }

  tidy(): boolean {
    return this.#machine.tidy()
  }

  prefetchCleanup(): Promise<void> | undefined {
    return this.#machine.prefetchCleanup()
  }

  liveRows(): LiveRows {
    return this.#machine.liveRows()
  }
}

/** Wraps a transport and reports every message that it sends. */
export class WatchedTransport implements Transport {
  readonly #transport: Transport
  readonly #sent: (message: Message) => void

  constructor(transport: Transport, sent: (message: Message) => void) {
    this.#transport = transport
    this.#sent = sent
  }

  start(handler: TransportHandler): Promise<void> {
    return this.#transport.start(handler)
  }

  send(messages: readonly Message[]): void {
    for (const message of messages) this.#sent(message)
    this.#transport.send(messages)
  }

  reconnect(id: NodeId): void {
    this.#transport.reconnect(id)
  }

  setPeers(peers: ReadonlyMap<NodeId, string>): void {
    this.#transport.setPeers(peers)
  }

  sendSnapshot(to: NodeId, source: SnapshotSource): SnapshotTransfer {
    return this.#transport.sendSnapshot(to, source)
  }

  dialPings(to: NodeId, listener: MessageListener): MessageStream {
    return this.#transport.dialPings!(to, listener)
  }

  probe(address: string): ReturnType<Transport['probe']> {
    return this.#transport.probe(address)
  }

  close(finalRefusal?: Refusal): Promise<void> {
    return this.#transport.close(finalRefusal)
  }
}
