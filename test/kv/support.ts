import assert from 'node:assert/strict'
import { encodeFeatureLevel, NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { KV_LIMITS, KV_TUNING, type KvLimits, type KvTuning } from '../../src/kv/limits.ts'
import { decodeMeta, encodeMeta, keyNumber, type Meta, META_KEY, Prefix } from '../../src/kv/layout.ts'
import { RowReader } from '../../src/kv/rows/change.ts'
import { StateHasher } from '../../src/kv/state-hash.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import type {
  ApplyResult,
  Checkpoint,
  CommandResult,
  KeyEntry,
  KeyRecord,
  Operation,
  StateChange,
  StateReader,
} from '../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../src/raft/types.ts'
import { successorOf } from '../../src/storage/state/inherited-state.ts'
import { encodeCommand, encodeSessionChange, encodeTimeStamp } from '../../src/wire/log/command.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import { NO_ARCHIVE_OR_STANDBY } from '../../src/wire/recovery/archive-and-standby.ts'

/** All changes in a checkpoint, in order. */
export function* changesOf({ early, final }: Checkpoint): Iterable<StateChange> {
  yield* early
  yield* final
}

/** A sorted in-memory state store, with pages of three to exercise paging. */
export class MemoryReader implements StateReader {
  readonly records = new Map<string, Uint8Array>()

  get(key: Uint8Array): Uint8Array | undefined {
    return this.records.get(Buffer.from(key).toString('latin1'))
  }

  async *scan(prefix: Uint8Array): AsyncIterable<readonly [Uint8Array, Uint8Array][]> {
    const start = Buffer.from(prefix).toString('latin1')
    const keys = [...this.records.keys()].filter((key) => key.startsWith(start)).sort()
    for (let i = 0; i < keys.length; i += 3) {
      yield keys.slice(i, i + 3).map((key) => [Buffer.from(key, 'latin1'), this.records.get(key)!] as const)
    }
  }

  async pause(): Promise<void> {}

  /** Writes a whole batch, copying the data as a real store does. */
  write(changes: Iterable<StateChange>): void {
    for (const [key, value] of [...changes]) {
      const name = Buffer.from(key).toString('latin1')
      if (value === undefined) this.records.delete(name)
      else this.records.set(name, Uint8Array.from(value))
    }
  }

  /** The records under a prefix, in order. */
  under(prefix: string): [Buffer, Uint8Array][] {
    return [...this.records.entries()]
      .filter(([key]) => key.startsWith(prefix))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, value]) => [Buffer.from(key, 'latin1'), value])
  }
}

/** The changes in each row of a store, as text: the revision, the key, and its value or "gone". */
export function rowsOf(store: MemoryReader): string[][] {
  return store.under('r').map(([, row]) => {
    const changes: string[] = []
    for (const change = new RowReader(row); change.next();) {
      const { revision, key, value } = change
      changes.push(`${revision} ${key.toString()}${value === undefined ? ' gone' : `=${value.toString()}`}`)
    }
    return changes
  })
}

/** An append-only log. Each call creates the next entry. */
export class LogMaker {
  readonly entries: LogEntry[] = []

  add(kind: number, data: Uint8Array = new Uint8Array(0)): LogEntry {
    const index = this.entries.length + 1
    const entry = {
      index,
      term: 1,
      kind: kind as EntryKind,
      data,
      checksum: index * 7,
      encoded: data,
      size: data.length,
    }
    this.entries.push(entry)
    return entry
  }

  command(operation: Operation, session = 0, sequence = 0, firstUnacked = 0): LogEntry {
    return this.add(EntryKind.Command, encodeCommand({ session, sequence, firstUnacked, operation }))
  }

  open(ttlMs = 0): LogEntry {
    return this.add(EntryKind.Session, encodeSessionChange({ type: 'open', ttlMs }))
  }

  close(session: number): LogEntry {
    return this.add(EntryKind.Session, encodeSessionChange({ type: 'close', session }))
  }

  time(ms: number): LogEntry {
    return this.add(EntryKind.Time, encodeTimeStamp(ms))
  }
}

/** A state machine with its log and store. */
export class Replica {
  readonly log = new LogMaker()
  readonly store: MemoryReader
  readonly machine: KvStateMachine

  private constructor(store: MemoryReader, machine: KvStateMachine) {
    this.store = store
    this.machine = machine
  }

  static async create(limits: Partial<KvLimits> = {}, tuning: Partial<KvTuning> = {}): Promise<Replica> {
    const store = new MemoryReader()
    return new Replica(store, await restore(store, limits, tuning))
  }

  /** A replica with the same store, after a restart. Its log starts over, so nothing can be applied. */
  static async restored({ store }: Replica, tuning: Partial<KvTuning> = {}): Promise<Replica> {
    const copy = new MemoryReader()
    for (const [key, record] of store.records) copy.records.set(key, record)
    return new Replica(copy, await restore(copy, {}, tuning))
  }

  apply(kind: EntryKind, data: Uint8Array): ApplyResult {
    return this.machine.apply(this.log.add(kind, data))
  }

  run(operation: Operation, session = 0, sequence = 0, firstUnacked = 0): ApplyResult {
    return this.machine.apply(this.log.command(operation, session, sequence, firstUnacked))
  }

  put(key: string, value: string, session = 0, sequence = 0, firstUnacked = 0): ApplyResult {
    return this.run(put(key, value), session, sequence, firstUnacked)
  }

  delete(key: string): CommandResult {
    return succeeded(this.run({ type: 'delete', key: bytes(key) }))
  }

  /** Opens a session and returns its id. */
  open(ttlMs = 0): number {
    return succeeded(this.machine.apply(this.log.open(ttlMs))).session
  }

  time(ms: number): void {
    this.machine.apply(this.log.time(ms))
  }

  /** Raises the feature level. */
  raise(level: number = NEWEST_LEVEL): void {
    this.apply(EntryKind.FeatureLevel, encodeFeatureLevel(level))
  }

  /** The value as text, or undefined if there is no such key. */
  value(key: string): string | undefined {
    const record = this.machine.get(bytes(key))
    return record === undefined ? undefined : Buffer.from(record.value).toString()
  }

  /** Freezes, writes and confirms a checkpoint. */
  checkpoint(): void {
    const checkpoint = this.machine.freeze()
    assert.ok(checkpoint, 'there is something to be written')
    this.store.write(changesOf(checkpoint))
    while (!this.machine.checkpointWritten());
  }

  /** Checkpoints and cleans until no row is worth cleaning. */
  cleanUp(): void {
    for (let round = 0; round < 3; round++) {
      while (this.machine.tidy());
      this.time(this.machine.clusterTimeMs + 1)
      this.checkpoint()
    }
  }
}

export function restore(
  store: StateReader,
  limits: Partial<KvLimits> = {},
  tuning: Partial<KvTuning> = {},
): Promise<KvStateMachine> {
  return KvStateMachine.restore(
    store,
    { ...KV_LIMITS, ...limits },
    { ...KV_TUNING, poisonsFreedMemory: true, ...tuning },
  )
}

/** Rolls back an unfinished checkpoint, as a real store does when it is opened. */
export function rollBack(store: MemoryReader): void {
  const meta = store.get(META_KEY)
  const lastRow = meta === undefined ? 0 : decodeMeta(meta).lastRow
  store.write(
    store
      .under('r')
      .filter(([key]) => keyNumber(key) > lastRow)
      .map(([key]) => [key, undefined]),
  )
}

/**
 * Turns a store's contents into the state of a new cluster, as a restore does, but with a small gap and the same log.
 */
export function inherit(store: MemoryReader, gap: number): void {
  const meta = decodeMeta(store.get(META_KEY)!)
  const from = { clusterId: Uint8Array.of(gap), firstRevision: meta.revision + gap }
  store.write([[META_KEY, encodeMeta({ ...successorOf(meta, from), applied: meta.applied })]])
}

/** The hash of a store, recomputed from its rows and the marks of current values. */
export async function hashOf(store: StateReader, machine: KvStateMachine): Promise<string> {
  const hasher = new StateHasher()
  const marks = machine.liveRows()
  let meta: Meta | undefined
  for await (const page of store.scan(new Uint8Array(0))) {
    for (const [key, record] of page) {
      hasher.add(key, record, key[0] === Prefix.Row ? marks.of(keyNumber(key)) : 0)
      if (key[0] === Prefix.Meta) meta = decodeMeta(record)
    }
  }
  return hasher.hash(
    meta ?? {
      revision: 1,
      compactedRevision: 0,
      clusterTimeMs: 0,
      featureLevel: 0,
      accessControl: AccessControl.NONE,
      lineage: Lineage.NONE,
      archiveAndStandby: NO_ARCHIVE_OR_STANDBY,
    },
  )
}

/** Runs a read at a revision to completion. */
export function readAt(
  machine: KvStateMachine,
  keys: readonly string[],
  revision: number,
): readonly (KeyRecord | undefined)[] | ErrorDetail {
  const read = machine.readAt(keys.map(bytes), revision, 4 * 1024 * 1024)
  for (;;) {
    const found = read.advance(20_000)
    if (found === undefined) continue
    if ('code' in found) return found
    return found.map((entry, i) => recordOf(keys[i]!, entry))
  }
}

/** A key's current record in the models' format, which omits the key. */
export function presentOf(machine: KvStateMachine, key: string): KeyRecord | undefined {
  return recordOf(key, machine.get(bytes(key)))
}

function recordOf(name: string, entry: KeyEntry | undefined): KeyRecord | undefined {
  if (entry === undefined) return undefined
  const { key, ...record } = entry
  assert.deepEqual(key, bytes(name))
  return record
}

export function bytes(text: string): Buffer {
  return Buffer.from(text)
}

export function put(key: string, value: string): Operation {
  return { type: 'put', key: bytes(key), value: bytes(value) }
}

/** Asserts that the result is not a refusal, and returns it. */
export function succeeded(result: ApplyResult): CommandResult {
  assert.ok(!('code' in result), 'code' in result ? result.message : '')
  return result
}

/** Asserts that the result is a refusal, and returns its code. */
export function refusal(result: ApplyResult): string {
  assert.ok('code' in result, 'the entry is refused')
  return result.code
}
