import type { Rng } from '../sim/engine/rng.ts'
import { DEFINITE, type Client, type Reply } from './client.ts'
import { anomaliesOf, explain } from './serializability/check.ts'
import type { Operation, Transaction } from './serializability/history.ts'
import type { Workload } from './workload.ts'

/** The number of active keys, few enough to cause contention. */
const KEYS = 5

/** A key is retired after this many values, because every read returns them all. */
const VALUES_PER_KEY = 100

const MAX_OPERATIONS = 4

/** Clients that read lists and append to them, in transactions. */
export class TxnListAppend implements Workload {
  readonly #rng: Rng
  readonly #history: Transaction[] = []
  /** The active keys, each with its last appended value. */
  readonly #keys = Array.from({ length: KEYS }, (_, key) => ({ key, last: 0 }))
  #nextKey = KEYS
  readonly expectedErrors = new Set<unknown>()

  constructor(rng: Rng) {
    this.#rng = rng
  }

  sendRandom(client: Client): Promise<Reply> {
    const count = 1 + this.#rng.below(MAX_OPERATIONS)
    return this.#execute(
      client,
      Array.from({ length: count }, () => this.#randomOperation()),
    )
  }

  async readAll(clients: readonly Client[]): Promise<void> {
    const reads = this.#keys.map(({ key }): Operation => ['r', key, null])
    await Promise.all(clients.map((client) => this.#execute(client, reads)))
  }

  check(): ReturnType<Workload['check']> {
    const anomalies = anomaliesOf(this.#history)
    return {
      verdict: anomalies.length === 0 ? 'valid' : 'violation',
      explanation: explain(this.#history, anomalies),
    }
  }

  toText(): string {
    return this.#history.map((transaction) => `${JSON.stringify(transaction)}\n`).join('')
  }

  #randomOperation(): Operation {
    const place = this.#rng.below(KEYS)
    if (this.#keys[place]!.last === VALUES_PER_KEY) this.#keys[place] = { key: this.#nextKey++, last: 0 }
    const key = this.#keys[place]!
    return this.#rng.chance(0.5) ? ['r', key.key, null] : ['append', key.key, ++key.last]
  }

  async #execute(client: Client, requested: readonly Operation[]): Promise<Reply> {
    const call = performance.now()
    const reply = await client.request({ type: 'txn', txn: requested })
    const isOk = reply?.type === 'txn_ok'
    const outcome = isOk ? 'ok' : DEFINITE.has(reply?.code) ? 'failed' : 'unknown'
    this.#history.push({
      client: client.id,
      operations: isOk ? (reply.txn as unknown as readonly Operation[]) : requested,
      outcome,
      call,
      return: outcome === 'unknown' ? Infinity : performance.now(),
    })
    return reply
  }
}
