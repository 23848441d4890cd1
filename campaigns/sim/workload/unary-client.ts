import type { Field } from '../../../src/rpc/http2/hpack.ts'
import type { Dial } from '../../../src/rpc/message-stream.ts'
import { status, statusName } from '../../../src/rpc/status.ts'
import { clientAddress } from '../engine/addresses.ts'
import { Dice } from '../engine/dice.ts'
import { CLIENT_PATIENCE_MS } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { callOver } from '../engine/unary.ts'
import type { SimulatedNode } from '../node.ts'
import type { World } from '../world.ts'
import { pass } from './client.ts'
import { type Asked, type Condition, isWrite, type Outcome } from './operation.ts'
import { forBalsa, forEtcd, type Translation } from './unary-apis.ts'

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
  readonly #world: World
  readonly #process: Process
  readonly #dial: Dial
  /** Keys that are put once and deleted once, oldest first. */
  readonly #passing: string[] = []
  #working = 0
  #isOver = false

  constructor(world: World, name: string, node: SimulatedNode) {
    this.name = name
    this.#world = world
    this.node = node
    this.#process = new Process(name, world.events)
    this.#dial = world.network.dialer(this.#process, CLIENT_PATIENCE_MS)
  }

  begin(): void {
    for (let i = 0; i < WORKERS; i++)
      this.#work(`${this.name}.${i}`).catch((error: unknown) => this.#world.threw(error))
  }

  /** Stops starting new operations. */
  end(): void {
    this.#isOver = true
  }

  /** True if no operation is in progress. */
  get idle(): boolean {
    return this.#working === 0
  }

  /** Runs one operation outside the workload. */
  probe(asked: Asked): Promise<Outcome> {
    return this.#call(asked, forEtcd(asked), [])
  }

  async #work(name: string): Promise<void> {
    const world = this.#world
    const { plan, events, ledger } = world
    const dice = Dice.of(plan.seed, `worker ${name}`)
    let life = 0
    for (let number = 1; ; number++) {
      await this.#process.sleep(dice.exponential(WORKERS * plan.unaryThinkMs))
      const chased = dice.chance(CHASING_SHARE) ? await world.nextWrittenKey() : undefined
      if (this.#isOver) return
      const isEtcd = dice.chance(0.6)
      const asked: Asked =
        chased === undefined
          ? this.#choose(dice, isEtcd, `${name}-${number}`)
          : { type: 'get', keys: [chased], stale: false }
      const headers = isEtcd && dice.chance(0.5) ? NEEDS_LEADER : []
      const [began, before, starts] = [events.now, ledger.now, this.node.starts]
      this.#working++
      const outcome = await this.#call(asked, isEtcd ? forEtcd(asked) : forBalsa(asked), headers)
      this.#working--
      world.ended({ process: `${name}/${life}`, asked, outcome, began, ended: events.now }, before)
      if (outcome.type === 'unknown') life++
      if (outcome.type !== 'ok') continue
      world.countRequest(isEtcd ? 'etcd calls' : 'unary calls')
      const { id, replica } = this.node
      if (isWrite(asked) && replica !== undefined && starts === this.node.starts)
        world.invariants.hasOwnWrite(id, outcome.answer.revision, replica.machine.revision)
    }
  }

  #call(asked: Asked, translation: Translation, headers: readonly Field[]): Promise<Outcome> {
    const { path, request } = translation
    return new Promise((resolve) => {
      const fail = (isRefusal: boolean, code: number, message: string): void =>
        resolve({
          type: isRefusal || !isWrite(asked) ? 'failed' : 'unknown',
          code: statusName(code),
          message,
        })
      const call = callOver(this.#dial, clientAddress(this.node.id), path, request, headers, {
        answered(response) {
          timer.cancel()
          resolve({ type: 'ok', answer: translation.answerOf(response) })
        },
        failed(why, trailers) {
          timer.cancel()
          fail(why.unprocessed === true || translation.isRefusal(why, trailers), why.code, why.details)
        },
      })
      const timer = this.#process.clock.after(this.#world.plan.timeoutMs, () => {
        call.abort()
        fail(false, status.DEADLINE_EXCEEDED, 'the call timed out')
      })
    })
  }

  #choose(dice: Dice, isEtcd: boolean, value: string): Asked {
    const { plan } = this.#world
    if (dice.chance(0.25)) return pass(this.#passing, dice, value)
    const key = `k${dice.below(plan.keys)}`
    const other = `k${plan.keys - 1}`
    const keys = isEtcd || key === other ? [key] : [key, other]
    const roll = dice.below(100)
    if (roll < 30) return { type: 'put', key, value, withoutPrevious: roll < 15 }
    if (roll < 36) return { type: 'delete', key }
    if (roll < 50) {
      if (!isEtcd) return { type: 'putMany', puts: keys.map((each, i) => [each, `${value}/${i}`]) }
      const prefix = `passing c${1 + dice.below(plan.clients)}.0-${1 + dice.below(9)}`
      return { type: 'transaction', key, expected: this.#condition(dice, key), value, prefix }
    }
    if (roll < 65) return { type: 'scan', prefix: dice.pick(['k', 'k', 'passing ']), pageSize: Infinity }
    return { type: 'get', keys, stale: roll >= 95, underLease: !isEtcd && plan.leaseReads && roll < 75 }
  }

  /** A condition that holds unless another write comes first. */
  #condition(dice: Dice, key: string): Condition {
    const newest = this.#world.ledger.newestOf(key)
    if (newest?.value === undefined) return { absent: true }
    return dice.chance(0.5) ? { value: newest.value } : { modRevision: newest.revision }
  }
}
