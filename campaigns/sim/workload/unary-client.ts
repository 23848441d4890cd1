import type { Field } from '../../../src/rpc/http2/hpack.ts'
import type { Dial } from '../../../src/rpc/message-stream.ts'
import { status, statusName } from '../../../src/rpc/status.ts'
import { clientAddress } from '../engine/addresses.ts'
import { Rng } from '../engine/rng.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { callOver } from '../engine/unary.ts'
import type { SimulatedNode } from '../node.ts'
import type { WorldView } from '../world-view.ts'
import { furtherConditions, transientKeyRequest } from './client.ts'
import { type ClientRequest, type Condition, isWrite, type Outcome } from './operation.ts'
import { forBalsa, forEtcd, type Translation } from './unary-apis.ts'
import { refusalFor } from '../../../src/wire/errors/error-detail.ts'

/** Enough for a read to arrive while another one waits for its index. */
const WORKERS = 2

/** The fraction of operations that wait for another client's write and read its key as soon as it is acknowledged. */
const CHASING_SHARE = 0.35

const NEEDS_LEADER: readonly Field[] = [['hasleader', 'true']]

/**
 * A client that stays on one node, whatever its role, and makes unary calls to the etcd and Balsa APIs. It has no
 * session and never retries a write.
 */
export class UnaryClient {
  readonly name: string
  readonly node: SimulatedNode
  readonly #world: WorldView
  readonly #process: Process
  readonly #dial: Dial
  /** Keys that are put once and deleted once, oldest first. */
  readonly #transientKeys: string[] = []
  #working = 0
  #stopped = false

  constructor(world: WorldView, name: string, node: SimulatedNode) {
    this.name = name
    this.#world = world
    this.node = node
    this.#process = new Process(name, world.events)
    this.#dial = world.network.dialer(this.#process, CLIENT_STALL_TIMEOUT_MS)
  }

  start(): void {
    for (let i = 0; i < WORKERS; i++)
      this.#work(`${this.name}.${i}`).catch((error: unknown) => this.#world.threw(error))
  }

  /** Stops starting new operations. */
  end(): void {
    this.#stopped = true
  }

  /** True if no operation is in progress. */
  get idle(): boolean {
    return this.#working === 0
  }

  /** Runs one operation outside the workload. */
  probe(op: ClientRequest): Promise<Outcome> {
    return this.#call(op, forEtcd(op), [])
  }

  async #work(name: string): Promise<void> {
    const world = this.#world
    const { plan, events, ledger } = world
    const rng = Rng.of(plan.seed, `worker ${name}`)
    let generation = 0
    for (let number = 1; ; number++) {
      await this.#process.sleep(rng.exponential(WORKERS * plan.unaryThinkMs))
      const chased = rng.chance(CHASING_SHARE) ? await world.nextWrittenKey() : undefined
      if (this.#stopped) return
      const isEtcd = rng.chance(0.6)
      const op: ClientRequest =
        chased === undefined
          ? this.#choose(rng, isEtcd, `${name}-${number}`)
          : { type: 'get', keys: [chased], stale: false }
      const headers = isEtcd && rng.chance(0.5) ? NEEDS_LEADER : []
      const [startedAt, before, starts] = [events.now, ledger.now, this.node.starts]
      this.#working++
      const outcome = await this.#call(op, isEtcd ? forEtcd(op) : forBalsa(op), headers)
      this.#working--
      world.ended(
        { process: `${name}/${generation}`, request: op, outcome, startedAt, ended: events.now },
        before,
      )
      if (outcome.type === 'unknown') generation++
      // Admission refuses these calls before the node's observer sees them.
      if (outcome.type === 'failed' && outcome.message.startsWith('rate limit'))
        world.refused(this.node, refusalFor('RATE_LIMITED', outcome.message))
      if (outcome.type !== 'ok') continue
      world.countRequest(isEtcd ? 'etcd calls' : 'unary calls')
      const { id, replica } = this.node
      if (isWrite(op) && replica !== undefined && starts === this.node.starts)
        world.invariants.checkOwnWrite(id, outcome.response.revision, replica.machine.revision)
    }
  }

  #call(op: ClientRequest, translation: Translation, headers: readonly Field[]): Promise<Outcome> {
    const { path, request } = translation
    return new Promise((resolve) => {
      const fail = (isRefusal: boolean, code: number, message: string): void =>
        resolve({
          type: isRefusal || !isWrite(op) ? 'failed' : 'unknown',
          code: statusName(code),
          message,
        })
      const call = callOver(this.#dial, clientAddress(this.node.id), path, request, headers, {
        succeeded(response) {
          timer.cancel()
          resolve({ type: 'ok', response: translation.parseResponse(response) })
        },
        failed(reason, trailers) {
          timer.cancel()
          fail(
            reason.unprocessed === true || translation.isRefusal(reason, trailers),
            reason.code,
            reason.details,
          )
        },
      })
      const timer = this.#process.clock.after(this.#world.plan.timeoutMs, () => {
        call.abort()
        fail(false, status.DEADLINE_EXCEEDED, 'the call timed out')
      })
    })
  }

  #choose(rng: Rng, isEtcd: boolean, value: string): ClientRequest {
    const { plan } = this.#world
    if (rng.chance(0.25)) return transientKeyRequest(this.#transientKeys, rng, value)
    const key = `k${rng.below(plan.keys)}`
    const other = `k${plan.keys - 1}`
    const keys = isEtcd || key === other ? [key] : [key, other]
    const roll = rng.below(100)
    if (roll < 30) return { type: 'put', key, value, withoutPrevious: roll < 15 }
    if (roll < 36) return { type: 'delete', key }
    if (roll < 50) {
      if (!isEtcd) return { type: 'putMany', puts: keys.map((each, i) => [each, `${value}/${i}`]) }
      const also = furtherConditions(plan, rng, (each) => this.#condition(rng, each))
      if (roll < 43 && plan.hasGuardedPuts)
        return { type: 'transaction', key, expected: this.#condition(rng, key), also, value }
      const prefix = `passing c${1 + rng.below(plan.clients)}.0-${1 + rng.below(9)}`
      return { type: 'transaction', key, expected: this.#condition(rng, key), also, value, prefix }
    }
    if (roll < 65) return { type: 'scan', prefix: rng.pick(['k', 'k', 'passing ']), pageSize: Infinity }
    return { type: 'get', keys, stale: roll >= 95, underLease: !isEtcd && plan.leaseReads && roll < 75 }
  }

  /** A condition that holds unless another write comes first. */
  #condition(rng: Rng, key: string): Condition {
    const newest = this.#world.ledger.newestOf(key)
    if (newest?.value === undefined) return { absent: true }
    return rng.chance(0.5) ? { value: newest.value } : { modRevision: newest.revision }
  }
}
