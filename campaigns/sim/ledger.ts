import { EntryKind, type LogEntry } from '../../src/raft/types.ts'
import type { ApplyResult } from '../../src/kv/types.ts'
import { decodeCommand } from '../../src/wire/log/command.ts'
import { decodeExpiry } from '../../src/wire/log/expiry.ts'
import { decodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import { jobIdOf } from '../../src/coordination/job-record.ts'
import type { Put, Step, Expiry, KeyRecord, Operation, Transaction } from '../../src/wire/types.ts'
import { type StepResponse, stepResultsOf } from '../../src/wire/keys/transaction.ts'
import { LeasedKeys } from './leased-keys.ts'
import type { LedgerChange, LedgerPosition, Version, StoredChange } from './ledger-types.ts'
import { PromisedWrites } from './promised-writes.ts'
import {
  type ClientResponse,
  type ClientRequest,
  type ObservedEntry,
  conditionsOf,
  type KeyCondition,
} from './workload/operation.ts'

/** Represents the fast writes that a new leader recovered. They share one revision. */
const RECOVERED = 'recovered'

/**
 * A model of the store, derived independently from the commands in the committed log: which write created each
 * revision, and what each key held at each revision. Every client response is checked against it immediately.
 * Revisions order all operations, so an inconsistent response is detected without a search.
 */
export class Ledger {
  readonly #broken: (rule: string, what: string) => void
  readonly #changed: (change: LedgerChange) => void
  /** The first write is at revision 2. */
  readonly #writes: (Operation | typeof RECOVERED | undefined)[] = [undefined, undefined]
  readonly #versions = new Map<string, Version[]>()
  /** The changes of each revision, in order. */
  readonly #changes: LedgerChange[][] = []
  /**
   * Commands that took effect, by session and sequence, and all commands without a session, by the value they put.
   */
  readonly #executed = new Set<string>()
  /** Values that were ever written, and values whose write was refused. No value may be in both sets. */
  readonly #stored = new Set<string>()
  readonly #refused = new Set<string>()
  /** Every session that was opened, in order. */
  readonly sessions: number[] = []
  readonly leased = new LeasedKeys()
  readonly promised: PromisedWrites
  #lastIndex = 0
  /** The highest revision seen in any response. Requests sent from now on must not observe an older one. */
  #seen = 0
  #compacted = 0

  /** @param changed called for each change to a key, in order */
  constructor(
    broken: (rule: string, what: string) => void,
    changed: (change: LedgerChange) => void = () => {},
  ) {
    this.#broken = broken
    this.#changed = changed
    this.promised = new PromisedWrites(broken)
  }

  /** The last revision applied. */
  get revision(): number {
    return this.#writes.length - 1
  }

  /** The earliest state that a request sent now may observe. */
  get now(): LedgerPosition {
    return { revision: this.#seen, compacted: this.#compacted, promised: this.promised.open }
  }

  /** The latest applied version of a key. */
  newestOf(key: string): Version | undefined {
    return this.#versions.get(key)?.at(-1)
  }

  /** The changes of an applied revision, in order. */
  changesOf(revision: number): readonly LedgerChange[] {
    return this.#changes[revision] ?? []
  }

  /**
   * A node applied an entry. Only the first node to do so counts.
   *
   * @param present looks up a key on that node after the entry
   */
  applied(
    entry: LogEntry,
    result: ApplyResult,
    present: (key: Uint8Array) => KeyRecord | undefined = () => undefined,
  ): void {
    if (entry.index <= this.#lastIndex) return
    this.#lastIndex = entry.index
    if (!('code' in result) && result.session !== 0) this.sessions.push(result.session)
    if ('code' in result) return
    if (entry.kind === EntryKind.Expiry && result.revision > this.revision) {
      this.#writes.push(undefined)
      const expiry = decodeExpiry(entry.data)
      for (const key of this.leased.deletedBy(expiry)) this.leased.expiredKeys.add(key)
      this.#expire(expiry)
    }
    if (entry.kind === EntryKind.Recovery && result.revision > this.revision) this.#recover(entry, present)
    if (entry.kind !== EntryKind.Command) return
    const { session, sequence, operation } = decodeCommand(entry.data)
    const value = session === 0 ? firstValueOf(operation) : undefined
    if (value !== undefined) this.#execute(Buffer.from(value).toString(), entry.index)
    if (result.lease !== undefined)
      this.leased.granted(result.lease, entry.index, 'ttlMs' in operation ? operation.ttlMs : 0)
    if (operation.type === 'compact' && operation.revision <= this.revision)
      this.#compacted = Math.max(this.#compacted, operation.revision)
    if (result.revision <= this.revision || operation.type === 'compact') return
    if (session !== 0) this.#execute(`${session}/${sequence}`, entry.index)
    this.#writes.push(operation)
    const revision = this.revision
    if (operation.type === 'putMany') {
      for (const { key, value } of operation.puts) this.#put(key, revision, value)
    } else if (operation.type === 'revokeLease') {
      this.#expire({ leases: [operation.lease], decidedAt: entry.index })
    } else if (operation.type === 'transaction') {
      for (const step of executedSteps(operation, result.succeeded, stepResultsOf(result.results)))
        this.#applyStep(step, revision, present)
    } else if (operation.type === 'delete') {
      this.#put(operation.key, revision, undefined)
    } else if (operation.type === 'increment') {
      this.#put(operation.key, revision, this.#sumOf(operation))
    } else if (operation.type === 'put' || operation.type === 'cas') {
      const written = operation.type === 'put' ? operation.value : operation.newValue
      this.#put(operation.key, revision, written, result.lease ?? operation.lease)
    }
  }

  #execute(identity: string, index: number): void {
    if (this.#executed.has(identity))
      this.#broken('applied once', `write ${identity} was applied again at entry ${index}`)
    this.#executed.add(identity)
  }

  /** Sessions determine which of these writes are new. The new ones are recognized by their effect on the state. */
  #recover({ data, index }: LogEntry, present: (key: Uint8Array) => KeyRecord | undefined): void {
    this.#writes.push(RECOVERED)
    const { revision } = this
    for (const { session, sequence, operation } of decodeRecovery(data)) {
      const identity = `${session}/${sequence}`
      if (this.#executed.has(identity)) continue
      if (operation.type === 'delete') {
        const isDeleted = present(operation.key) === undefined
        const last = this.#versions.get(Buffer.from(operation.key).toString())?.at(-1)
        if (!isDeleted || last?.value === undefined) continue
        this.#put(operation.key, revision, undefined)
      } else {
        const puts = operation.type === 'putMany' ? operation.puts : [operation as Put]
        if (puts.some(({ key }) => present(key)?.modRevision !== revision)) continue
        for (const { key, value } of puts) this.#put(key, revision, value)
      }
      this.#execute(identity, index)
      this.promised.count('brought back by a new leader')
    }
  }

  /** A fast write was acknowledged to a client. */
  fastWriteAcknowledged(request: ClientRequest, { revision }: LedgerPosition): void {
    for (const [key, value] of effectsOf(request))
      if (value !== undefined) this.#seen = Math.max(this.#seen, this.promised.promised(key, value, revision))
  }

  /**
   * A client received a response. `before` is the value of `now` when the request was sent. A stale read may return
   * an older state, but never one that did not exist.
   */
  responded(request: ClientRequest, response: ClientResponse, before: LedgerPosition): void {
    const { revision } = response
    const seenBefore = before.revision
    const what = (): string => `${JSON.stringify(request)} → ${JSON.stringify(response)}`
    if (request.type === 'get' && request.revision !== undefined) {
      const problem = this.#historicalReadProblem(request, response, before)
      if (problem !== undefined) this.#broken('history', `${what()}: ${problem}`)
      return
    }
    if (revision > this.revision) {
      this.#broken('acknowledged writes', `${what()}: no node has applied that revision`)
      return
    }
    const effective = isEffective(request, response)
    if (
      !(request.type === 'get' && request.stale) &&
      (effective ? revision <= seenBefore : revision < seenBefore)
    ) {
      this.#broken('real-time order', `${what()}: revision ${seenBefore} was seen before the request`)
    }
    for (const [key, value] of before.promised) {
      if (!readsNewest(request, key)) continue
      this.promised.count('awaited by a read')
      if ((this.promised.revisionOf(value) ?? Infinity) > revision)
        this.#broken('real-time order', `${what()}: the fast write of ${value} was acknowledged earlier`)
    }
    const problem = effective ? this.#writeProblem(request, response) : this.#readProblem(request, response)
    if (problem !== undefined) this.#broken('acknowledged writes', `${what()}: ${problem}`)
    this.#seen = Math.max(this.#seen, request.type === 'get' && request.stale ? 0 : revision)
  }

  /** A client's request definitely failed, without taking effect. */
  refused(request: ClientRequest, code: string): void {
    // A scan's revision may be compacted before the scan finishes.
    if (request.type === 'scan') return
    if (code === 'COMPACTED' && !(request.type === 'get' && (request.revision ?? Infinity) < this.#compacted))
      this.#broken(
        'history',
        `${JSON.stringify(request)} was refused, but revision ${this.#compacted} is readable`,
      )
    if (code === 'INVALID_ARGUMENT' && !(request.type === 'get' && request.stale))
      this.#broken(
        'history',
        `${JSON.stringify(request)} was refused as a future revision, but it was already seen`,
      )
    for (const [key, value] of effectsOf(request)) {
      if (value === undefined) continue
      this.#refused.add(value)
      if (this.#stored.has(value))
        this.#broken('no false failure', `${key} = ${value} was refused after being applied`)
    }
  }

  /**
   * Describes what is wrong with the changes stored on disk as of this revision, if anything. Every readable version
   * of a key must be present. If a key was deleted before the compaction, an older put must not be its newest stored
   * change.
   */
  storedProblem(
    stored: readonly StoredChange[],
    revision: number,
    compactedRevision: number,
  ): string | undefined {
    const found = new Map<string, StoredChange>()
    /** The revision of each key's newest change up to the compaction. */
    const newest = new Map<string, number>()
    for (const change of stored) {
      found.set(`${change.revision} ${change.key}`, change)
      if (change.revision <= compactedRevision)
        newest.set(change.key, Math.max(newest.get(change.key) ?? 0, change.revision))
    }
    for (const [key, versions] of this.#versions) {
      const base = this.#versionAt(key, compactedRevision)
      const kept = newest.get(key)
      // An older deletion is as good as the newest one.
      const hasReappeared = kept !== undefined && found.get(`${kept} ${key}`)!.value !== undefined
      if (base?.value === undefined && hasReappeared)
        return `deleted key ${key} reappeared: its newest stored change is at revision ${kept}`
      for (const version of versions) {
        const isReadable = version === base ? base.value !== undefined : version.revision > compactedRevision
        if (!isReadable || version.revision > revision) continue
        const change = found.get(`${version.revision} ${key}`)
        if (change === undefined) return `${key} at revision ${version.revision} is missing`
        const isDeletion = version.value === undefined
        const isSame =
          change.value === version.value &&
          change.createRevision === (isDeletion ? 0 : version.createRevision) &&
          change.version === (isDeletion ? 0 : version.version)
        if (!isSame) return `${key} at revision ${version.revision} is ${JSON.stringify(change)}`
      }
    }
    return undefined
  }

  /** Deletes the keys of leases that expired at the latest revision. */
  #expire(expiry: Expiry): void {
    for (const key of this.leased.deletedBy(expiry)) this.#put(Buffer.from(key), this.revision, undefined)
  }

  #sumOf({ key, value }: Put): Uint8Array {
    const before = this.newestOf(Buffer.from(key).toString())?.value ?? 0
    return Buffer.from(`${Number(before) + Number(Buffer.from(value).toString())}`)
  }

  #applyStep(step: Step, revision: number, present: (key: Uint8Array) => KeyRecord | undefined): void {
    if (step.type === 'put') {
      const ownLease = step.ttlMs ? present(step.key)?.lease : undefined
      if (ownLease) this.leased.granted(ownLease, this.#lastIndex, step.ttlMs)
      this.#put(step.key, revision, step.increment ? this.#sumOf(step) : step.value, ownLease ?? step.lease)
    }
    if (step.type !== 'delete') return
    const { from, to } = step
    for (const name of [...this.#versions.keys()].sort()) {
      const key = Buffer.from(name)
      const isInRange = Buffer.compare(key, from) >= 0 && (to === undefined || Buffer.compare(key, to) < 0)
      if (isInRange && this.#versions.get(name)!.at(-1)?.value !== undefined)
        this.#put(key, revision, undefined)
    }
  }

  #put(key: Uint8Array, revision: number, value: Uint8Array | undefined, lease?: bigint): void {
    const name = Buffer.from(key).toString()
    const versions = this.#versions.get(name)
    const last = versions?.at(-1)
    const version = {
      revision,
      value: value === undefined ? undefined : Buffer.from(value).toString(),
      createRevision: last?.value === undefined ? revision : last.createRevision,
      version: last?.value === undefined ? 1 : last.version + 1,
    }
    if (version.value !== undefined) {
      this.#stored.add(version.value)
      this.#seen = Math.max(this.#seen, this.promised.applied(version.value, revision))
      if (this.#refused.has(version.value)) {
        this.#broken('no false failure', `${name} = ${version.value} was applied after being refused`)
      }
    }
    this.leased.changed(name, lease)
    if (versions === undefined) this.#versions.set(name, [version])
    else versions.push(version)
    const change = { key: name, before: last, now: version }
    if (this.#changes[revision] === undefined) this.#changes[revision] = [change]
    else this.#changes[revision].push(change)
    this.#changed(change)
  }

  #versionAt(key: string, revision: number): Version | undefined {
    const versions = this.#versions.get(key) ?? []
    let low = 0
    let high = versions.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (versions[middle]!.revision <= revision) low = middle + 1
      else high = middle
    }
    return versions[low - 1]
  }

  /** Checks that the write was applied at its revision, exactly as requested. */
  #writeProblem(request: ClientRequest, response: ClientResponse): string | undefined {
    const { revision } = response
    const operation = this.#writes[revision]!
    if (operation !== RECOVERED && operation.type !== request.type)
      return `revision ${revision} is a ${operation.type}`
    if (request.type === 'transaction' && request.prefix !== undefined) {
      const deleted = this.#deletedAt(request.prefix, revision)
      const { deleted: reported = [], keys: remaining = [] } = response
      if (remaining.length > 0 || reported.join() !== deleted.join())
        return `it deleted ${deleted.join()}, not ${reported.join()}; remaining: ${remaining.join()}`
    }
    for (const [key, value] of effectsOf(request)) {
      const version = this.#versionAt(key, revision)
      if (version?.revision !== revision || version.value !== value) {
        return `at revision ${revision} ${key} is ${version?.value}`
      }
    }
    if (
      (request.type === 'put' && !request.withoutPrevious) ||
      request.type === 'delete' ||
      request.type === 'cas'
    ) {
      const problem = this.#difference(request.key, revision - 1, response.previous)
      if (problem !== undefined) return `wrong previous value: ${problem}`
    }
    if (request.type !== 'cas' && request.type !== 'transaction') return undefined
    const failed = conditionsOf(request).find((condition) => !this.#holds(condition, revision - 1))
    return (
      failed &&
      `a condition did not hold: ${failed.key} was ${this.#versionAt(failed.key, revision - 1)?.value}`
    )
  }

  /** The keys with a prefix that were deleted at a revision, in order. */
  #deletedAt(prefix: string, revision: number): string[] {
    const deleted = [...this.#versions.keys()].filter((key) => {
      const version = key.startsWith(prefix) ? this.#versionAt(key, revision) : undefined
      return version?.revision === revision && version.value === undefined
    })
    return deleted.sort()
  }

  /** Checks that a historical read returns the requested revision, and that this had not been compacted. */
  #historicalReadProblem(
    request: Extract<ClientRequest, { type: 'get' }>,
    response: ClientResponse,
    before: LedgerPosition,
  ): string | undefined {
    if (response.revision !== request.revision) return 'a different revision was requested'
    if (!request.stale && response.revision < before.compacted)
      return `it was compacted to ${before.compacted}`
    return this.#readProblem(request, response)
  }

  /** Checks that the data that was read, or that a condition failed against, existed at that revision. */
  #readProblem(
    request: ClientRequest,
    { revision, entries, keys, current }: ClientResponse,
  ): string | undefined {
    const differs = (key: string, seen: ObservedEntry | undefined) => this.#difference(key, revision, seen)
    switch (request.type) {
      case 'get':
        return request.keys
          .map((key, i) => differs(key, entries?.[i]))
          .find((problem) => problem !== undefined)
      case 'scan': {
        const existing = [...this.#versions.keys()]
          .filter(
            (key) => key.startsWith(request.prefix) && this.#versionAt(key, revision)?.value !== undefined,
          )
          .sort()
        if (existing.join() !== keys?.join()) return `at revision ${revision} the keys are ${existing.join()}`
        return existing.map((key, i) => differs(key, entries?.[i])).find((problem) => problem !== undefined)
      }
      case 'delete':
        return differs(request.key, undefined)
      case 'transaction':
      case 'cas':
        if (conditionsOf(request).every((condition) => this.#holds(condition, revision)))
          return 'the condition held'
        return differs(request.key, current)
      default:
        return undefined
    }
  }

  #difference(key: string, revision: number, seen: ObservedEntry | undefined): string | undefined {
    const version = this.#versionAt(key, revision)
    const same =
      version?.value === seen?.value &&
      (seen === undefined ||
        (seen.modRevision === version?.revision &&
          seen.createRevision === version.createRevision &&
          seen.version === version.version))
    return same ? undefined : `at revision ${revision} ${key} is ${version?.value}`
  }

  #holds({ expected, key }: KeyCondition, revision: number): boolean {
    const version = this.#versionAt(key, revision)
    if ('absent' in expected) return version?.value === undefined
    if (version?.value === undefined) return false
    return 'value' in expected ? version.value === expected.value : version.revision === expected.modRevision
  }
}

/** The steps of the branches that a transaction took, including nested ones. */
function executedSteps(
  { then, otherwise }: Transaction,
  succeeded: boolean,
  results: readonly StepResponse[],
): Step[] {
  return (succeeded ? then : otherwise).flatMap((step, i) => {
    const result = results[i]
    const isNested = step.type === 'transaction' && result?.type === 'transaction'
    return isNested ? executedSteps(step, result.succeeded, result.results) : [step]
  })
}

/** True for a linearizable read that includes this key. */
function readsNewest(request: ClientRequest, key: string): boolean {
  if (request.type === 'scan') return key.startsWith(request.prefix)
  return request.type === 'get' && !request.stale && request.keys.includes(key)
}

/** Values are unique, so this identifies a write without a session, even one whose condition does not hold. */
function firstValueOf(operation: Operation): Uint8Array | undefined {
  if (operation.type === 'put') return operation.value
  if (operation.type === 'putMany') return operation.puts[0]?.value
  if (operation.type !== 'transaction') return undefined
  const put = operation.then.find((step) => step.type === 'put')
  // The Locks service repeats its writes on purpose.
  const isRepeatable = put && (Boolean(put.lease) || jobIdOf(Buffer.from(put.key).toString()) !== undefined)
  return isRepeatable ? undefined : put?.value
}

/** True if the request changed something. */
function isEffective(request: ClientRequest, response: ClientResponse): boolean {
  if (request.type === 'get') return false
  return request.type === 'put' || request.type === 'putMany' || response.succeeded === true
}

/** The keys that an operation writes, with their values; undefined for a deletion. */
export function effectsOf(request: ClientRequest): [string, string | undefined][] {
  switch (request.type) {
    case 'put':
    case 'cas':
    case 'transaction':
      return [[request.key, request.value]]
    case 'putMany':
      return [...request.puts]
    case 'delete':
      return [[request.key, undefined]]
    case 'compact':
    case 'scan':
    case 'get':
      return []
  }
}
