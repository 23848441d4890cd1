import { ROOT } from '../../../src/kv/access/access-control.ts'
import type { ApplyResult, CommandResult, Operation } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'
import { Rng } from '../engine/rng.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

/** The mean pause between two writes, in milliseconds. */
const PAUSE_MS = 250

/** The client draws from this many sequence numbers, so that each stays in use across elections and restarts. */
const WINDOW = 3

const KEY = Buffer.from(`${UNTRACKED_PREFIX}reused`)

/** No deletes: without checksums, a put with the number of a failed one looks like a retry that a quota rejected. */
const OPERATIONS: readonly Operation[] = [
  { type: 'put', key: KEY, value: Buffer.from('one') },
  { type: 'put', key: KEY, value: Buffer.from('two') },
  { type: 'putMany', puts: [{ key: KEY, value: Buffer.from('one') }] },
]

/**
 * A client that uses its sequence numbers for several writes. Once one of them is applied, the others must be refused.
 * Neither its retries nor any other client's writes may be refused for that reason.
 */
export class SequenceReuse {
  readonly #world: WorldView
  readonly #sessions = new Set<number>()
  /** The first applied operation, by session and sequence number. */
  readonly #first = new Map<string, string>()
  #session = 0
  #firstUnacked = 1
  #lastIndex = 0

  constructor(world: WorldView) {
    this.#world = world
  }

  start(): void {
    const { events, plan } = this.#world
    const rng = Rng.of(plan.seed, 'sequence reuse')
    for (let at = PAUSE_MS; at < plan.troubleMs; at += rng.exponential(PAUSE_MS))
      events.schedule(at, () => this.#write(rng))
  }

  applied(entry: LogEntry, result: ApplyResult): void {
    if (entry.index <= this.#lastIndex || entry.kind !== EntryKind.Command) return
    this.#lastIndex = entry.index
    const isRefused = 'code' in result
    if (isRefused && result.diagnosis !== 'SEQUENCE_REUSED') return
    const world = this.#world
    const { session, sequence, operation } = decodeCommand(entry.data)
    const name = `write ${session}/${sequence}`
    if (!this.#sessions.has(session)) {
      if (isRefused) world.broken('no false failure', `an honest client's ${name} was refused as reused`)
      return
    }
    const text = JSON.stringify(operation)
    const first = this.#first.get(name)
    if (first !== undefined) world.checked('reused sequence numbers')
    if (isRefused) {
      world.countRequest('reused sequence numbers refused')
      if (first === text) world.broken('no false failure', `a retry of ${name} was refused as reused`)
    } else if (first === undefined) this.#first.set(name, text)
    else if (first !== text) world.broken('acknowledged writes', `${name} got the response to another write`)
  }

  #write(rng: Rng): void {
    const replica = this.#world.leaderNode?.replica
    if (replica === undefined) return
    const request = {
      user: replica.accessControl.user(ROOT)?.name,
      succeed: ({ session }: CommandResult): void => {
        if (session !== 0) this.#sessions.add((this.#session = session))
      },
      fail: ({ code }: ErrorDetail): void => {
        if (code === 'SESSION_EXPIRED') this.#session = 0
      },
    }
    if (this.#session === 0) return replica.store.changeSession({ type: 'open', ttlMs: 0 }, request)
    if (rng.chance(0.2)) this.#firstUnacked++
    const firstUnacked = this.#firstUnacked
    const header = { session: this.#session, sequence: firstUnacked + rng.below(WINDOW), firstUnacked }
    replica.store.write({ ...header, operation: rng.pick(OPERATIONS) }, request)
  }
}
