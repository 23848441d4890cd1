import {
  check,
  HistoryRecorder,
  registerModel,
  renderText,
  type RegisterInput,
  type RegisterOutput,
} from '../../src/tools/check/index.ts'
import { MaelstromError, type Body } from '../../src/tools/maelstrom/protocol.ts'
import type { Rng } from '../sim/engine/rng.ts'
import { DEFINITE, type Client, type Reply } from './client.ts'
import type { Workload } from './workload.ts'

/** A key is retired after this many operations, because checking time grows faster than its history. */
const OPERATIONS_PER_KEY = 100

/** Enough clients per key to cause contention. */
const CLIENTS_PER_KEY = 10

/** The probability that a cas expects the most recently seen value. */
const FRESH_CAS_PROBABILITY = 0.7

/** The checker's search budget. */
const MAX_STEPS = 20_000_000

type Operation =
  | { readonly op: 'read'; readonly key: string }
  | { readonly op: 'write'; readonly key: string; readonly value: number }
  | { readonly op: 'cas'; readonly key: string; readonly expected: number; readonly value: number }

/** An active key, and the values that its clients have seen or written. */
interface Key {
  readonly name: string
  readonly seen: number[]
  operations: number
}

/** Clients that read, write, compare and swap registers. */
export class LinKv implements Workload {
  readonly #rng: Rng
  readonly #recorder = new HistoryRecorder({ now: () => performance.now() })
  readonly #keys: Key[]
  #keyCount = 0
  #lastValue = 0
  readonly expectedErrors = new Set<unknown>([
    MaelstromError.KeyDoesNotExist,
    MaelstromError.PreconditionFailed,
  ])

  /** @param clients the number of clients */
  constructor(rng: Rng, clients: number) {
    this.#rng = rng
    this.#keys = Array.from({ length: Math.max(1, Math.round(clients / CLIENTS_PER_KEY)) }, () =>
      this.#newKey(),
    )
  }

  sendRandom(client: Client): Promise<Reply> {
    return this.#execute(client, this.#randomOperation())
  }

  async readAll(clients: readonly Client[]): Promise<void> {
    for (const { name } of this.#keys) {
      await Promise.all(clients.map((client) => this.#execute(client, { op: 'read', key: name })))
    }
  }

  check(): ReturnType<Workload['check']> {
    const history = this.#recorder.operations<RegisterInput, RegisterOutput>()
    const result = check(history, registerModel, { maxSteps: MAX_STEPS })
    if (result.verdict === 'linearizable') return { verdict: 'valid', explanation: '' }
    return { verdict: result.verdict, explanation: renderText(result) }
  }

  /** The history in the format that `balsa check` reads. */
  toText(): string {
    return this.#recorder.toText()
  }

  #randomOperation(): Operation {
    const rng = this.#rng
    const place = rng.below(this.#keys.length)
    if (this.#keys[place]!.operations >= OPERATIONS_PER_KEY) this.#keys[place] = this.#newKey()
    const key = this.#keys[place]!
    key.operations++
    const what = rng.below(3)
    if (what === 0) return { op: 'read', key: key.name }
    const value = ++this.#lastValue
    if (what === 1 || key.seen.length === 0) return { op: 'write', key: key.name, value }
    const expected = rng.chance(FRESH_CAS_PROBABILITY) ? key.seen.at(-1)! : rng.pick(key.seen)
    return { op: 'cas', key: key.name, expected, value }
  }

  #newKey(): Key {
    return { name: `k${this.#keyCount++}`, seen: [], operations: 0 }
  }

  async #execute(client: Client, operation: Operation): Promise<Reply> {
    const process = client.id
    this.#recorder.invoke(process, operation)
    const reply = await client.request(bodyOf(operation))
    const type = reply?.type
    if (type === 'read_ok') {
      this.#recorder.ok(process, { value: reply!.value })
      this.#recordValue(operation.key, reply!.value as number)
    } else if (type === 'write_ok' || type === 'cas_ok') {
      this.#recorder.ok(process, { succeeded: true })
      if (operation.op !== 'read') this.#recordValue(operation.key, operation.value)
    } else if (this.expectedErrors.has(reply?.code)) {
      this.#recorder.ok(process, operation.op === 'read' ? { value: null } : { succeeded: false })
    } else if (type === 'error' && DEFINITE.has(reply!.code)) {
      this.#recorder.fail(process, JSON.stringify(reply!.text))
    } else {
      this.#recorder.info(process, reply === undefined ? 'no reply' : JSON.stringify(reply.text))
    }
    return reply
  }

  #recordValue(name: string, value: number): void {
    this.#keys.find((key) => key.name === name)?.seen.push(value)
  }
}

function bodyOf(operation: Operation): Body {
  const { op: type, key } = operation
  if (operation.op === 'read') return { type, key }
  if (operation.op === 'write') return { type, key, value: operation.value }
  return { type, key, from: operation.expected, to: operation.value }
}
