import type { ApplyResult, Command, Operation, StateMachine } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry, type LogIndex } from '../../../src/raft/types.ts'
import { toAccessChange } from '../../../src/wire/access/access-control.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { type Quota, DEFAULT_SUBJECT } from '../../../src/wire/access/limits.ts'
import { Rng } from '../engine/rng.ts'
import { effectsOf } from '../ledger.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { type ClientRequest, UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

/** Nested, disjoint, and covering keys that expire. */
const PREFIXES = ['k', 'k1', 'passing ', 'passing c1', 'passing u', UNTRACKED_PREFIX + 'h', UNTRACKED_PREFIX]

/** The mean time between two changes of a quota, in milliseconds. */
const CHANGE_MS = 700

interface Usage {
  readonly bytes: number
  readonly keys: number
}

/** A key's new value, or undefined if it is deleted. */
type Effect = readonly [key: string, value: string | undefined]

/**
 * Keeps changing quotas to about what their prefixes hold, and checks them against a model of the committed log. It
 * also sets rate limits, under which all other checks must still hold.
 */
export class SimulatedQuotas {
  /** When the last rate limit was removed; Infinity while there is one. */
  rateLimitedUntil = -Infinity
  readonly #world: WorldView
  readonly #rng: Rng
  readonly #values = new Map<string, string>()
  /** By prefix, with the entry that set each. */
  readonly #quotas = new Map<string, { readonly quota: Quota; readonly since: LogIndex }>()
  /** For each value, the last entry that any node had applied when it was sent. */
  readonly #sentAfter = new Map<string, LogIndex>()
  /** The expected quotas and usage after each entry. */
  readonly #expected: string[] = ['']
  /** The refused commands, by session and sequence number. */
  readonly #refused = new Set<string>()
  #effects: Effect[] = []

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'quotas')
  }

  get count(): number {
    return this.#quotas.size + Number(this.#hasRateLimit)
  }

  get #hasRateLimit(): boolean {
    return this.rateLimitedUntil === Infinity
  }

  start(): void {
    this.#world.events.after(this.#rng.exponential(CHANGE_MS), () => {
      const isOver = !this.#world.isInjectingFaults
      const { features } = this.#world.plan.swarm!
      if (isOver) for (const prefix of this.#quotas.keys()) this.#change(prefix, true)
      else if (features.has('quotas')) this.#change(this.#rng.pick(PREFIXES), this.#rng.chance(0.3))
      if (isOver ? this.#hasRateLimit : features.has('rate-limits') && this.#rng.chance(0.3))
        this.#changeRateLimit(isOver || this.#rng.chance(0.5))
      this.start()
    })
  }

  /** Leaves no room under a prefix for this many milliseconds. */
  fill(prefix: string, milliseconds: number): void {
    const quota: Quota = { prefix: Buffer.from(prefix), maxKeys: 1, maxBytes: 1, mode: 'enforce' }
    this.#world.countTurn('quotas filled')
    this.#world.changeAccessControl(toAccessChange({ action: 'setQuota', quota }))
    this.#world.undoAfter(milliseconds, () => this.#change(prefix, true))
  }

  sending(request: ClientRequest): void {
    for (const [, value] of effectsOf(request))
      if (value !== undefined) this.#sentAfter.set(value, this.#expected.length - 1)
  }

  changed({ key, now }: LedgerChange): void {
    this.#effects.push([key, now.value])
  }

  /** Call whenever any node has applied an entry, after the ledger has seen it. */
  applied(entry: LogEntry, result: ApplyResult, machine: StateMachine): void {
    if (entry.index === this.#expected.length) this.#advance(entry, result)
    const found = machine.quotas.map(({ quota, ...usage }) => describe(quota, usage)).join()
    const expected = this.#expected[entry.index]
    if (found !== expected)
      this.#world.broken('quotas', `after entry ${entry.index}, a node has [${found}], not [${expected}]`)
  }

  #change(prefix: string, remove: boolean): void {
    const rng = this.#rng
    const { bytes, keys } = this.#usageOf(prefix)
    const limitsKeys = rng.chance(0.5)
    const quota: Quota = {
      prefix: Buffer.from(prefix),
      maxKeys: limitsKeys ? Math.max(1, keys - 1 + rng.below(4)) : 0,
      maxBytes: limitsKeys && rng.chance(0.6) ? 0 : Math.max(1, bytes - 5 + rng.below(60)),
      mode: rng.chance(0.9) ? 'enforce' : 'log',
    }
    this.#world.changeAccessControl(toAccessChange({ action: remove ? 'removeQuota' : 'setQuota', quota }))
  }

  #changeRateLimit(remove: boolean): void {
    const rng = this.#rng
    const rateLimit = {
      subject: DEFAULT_SUBJECT,
      requestsPerSecond: 1 + rng.below(4),
      bytesPerSecond: rng.chance(0.3) ? 200 : 0,
      mode: 'enforce',
    } as const
    this.#world.changeAccessControl(
      toAccessChange({ action: remove ? 'removeRateLimit' : 'setRateLimit', rateLimit }),
    )
  }

  #advance({ data, index, kind }: LogEntry, result: ApplyResult): void {
    const effects = this.#effects.splice(0)
    const command = kind === EntryKind.Command ? decodeCommand(data) : undefined
    const mayBePromised = kind === EntryKind.Recovery || command?.fast === true
    for (const [prefix, { quota, since }] of this.#quotas) {
      const isExempt = ([, value]: Effect): boolean =>
        mayBePromised && value !== undefined && this.#sentAfter.get(value)! < since
      this.#world.checked('quotas')
      if (!this.#exceeds(prefix, quota, effects)) continue
      if (!this.#world.excuse('a fast write predates the quota', effects.some(isExempt)))
        this.#world.broken('quotas', `entry ${index} took "${prefix}" over its quota of entry ${since}`)
    }
    if (command !== undefined && 'code' in result && result.reason === 'QUOTA_EXCEEDED')
      this.#checkRefusal(index, command)
    for (const [key, value] of effects) {
      if (value === undefined) this.#values.delete(key)
      else this.#values.set(key, value)
    }
    const operation = 'code' in result ? undefined : command?.operation
    if (operation?.type === 'rights' && operation.quota !== undefined) {
      const prefix = Buffer.from(operation.quota.prefix).toString()
      if (operation.action === 'removeQuota') this.#quotas.delete(prefix)
      else this.#quotas.set(prefix, { quota: operation.quota, since: index })
      this.#world.countRequest('quota changes')
    }
    if (operation?.type === 'rights' && operation.rateLimit !== undefined) {
      this.rateLimitedUntil = operation.action === 'setRateLimit' ? Infinity : this.#world.events.now
      this.#world.countRequest('rate limit changes')
    }
    const prefixes = [...this.#quotas.keys()].sort()
    this.#expected.push(
      prefixes.map((each) => describe(this.#quotas.get(each)!.quota, this.#usageOf(each))).join(),
    )
  }

  #checkRefusal(index: LogIndex, { session, sequence, operation }: Command): void {
    if (this.#world.excuse('a retry gets its first refusal', this.#refused.has(`${session}/${sequence}`)))
      return
    if (session !== 0) this.#refused.add(`${session}/${sequence}`)
    this.#world.countRequest('writes over a quota')
    const effects = effectsIn(operation)
    if (effects === undefined) return void this.#world.excuse('a refusal depends on the state')
    if (![...this.#quotas].some(([prefix, { quota }]) => this.#exceeds(prefix, quota, effects)))
      this.#world.broken('quotas', `entry ${index} was refused, although it exceeds no quota`)
  }

  /** True if the effects increase a prefix's usage to more than an enforced limit. */
  #exceeds(prefix: string, { maxBytes, maxKeys, mode }: Quota, effects: readonly Effect[]): boolean {
    if (mode === 'log' || effects.length === 0) return false
    const before = this.#usageOf(prefix)
    const after = this.#usageOf(prefix, effects)
    return (
      (maxBytes > 0 && after.bytes > Math.max(maxBytes, before.bytes)) ||
      (maxKeys > 0 && after.keys > Math.max(maxKeys, before.keys))
    )
  }

  #usageOf(prefix: string, effects: readonly Effect[] = []): Usage {
    const usage = { bytes: 0, keys: 0 }
    const details = { bytes: 0, keys: 0 }
    for (const [key, value] of new Map([...this.#values, ...effects])) {
      if (value === undefined || !key.startsWith(prefix)) continue
      const part = /.\.balsa-job$/.test(key) ? details : usage
      part.bytes += key.length + value.length
      part.keys++
    }
    // By the manual, details are free up to half of the quota, and their bytes up to a quarter more.
    const { maxBytes = 0, maxKeys = 0 } = this.#quotas.get(prefix)?.quota ?? {}
    const excess = (used: number, max: number, factor = 1): number =>
      max === 0 ? 0 : Math.max(0, used - Math.floor(factor * Math.floor(max / 2)))
    return {
      bytes: usage.bytes + excess(details.bytes, maxBytes, 1.25),
      keys: usage.keys + excess(details.keys, maxKeys),
    }
  }
}

function describe({ prefix, maxBytes, maxKeys, mode }: Quota, { bytes, keys }: Usage): string {
  return `"${Buffer.from(prefix).toString()}" ${bytes}/${maxBytes} B ${keys}/${maxKeys} keys ${mode}`
}

/** What an operation does if it is executed. Undefined for those that depend on the state. */
function effectsIn(operation: Operation): Effect[] | undefined {
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
  switch (operation.type) {
    case 'put':
      return [[text(operation.key), text(operation.value)]]
    case 'cas':
      return [[text(operation.key), operation.newValue && text(operation.newValue)]]
    case 'putMany':
      return operation.puts.map(({ key, value }) => [text(key), text(value)])
    case 'increment':
    case 'transaction':
      return undefined
    default:
      return []
  }
}
