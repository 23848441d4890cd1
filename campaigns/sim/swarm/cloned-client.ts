import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import type { MessageListener, MessageStream } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import type { Network } from '../engine/network.ts'
import type { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase } from './late-phase.ts'

const COUNTER = `${UNTRACKED_PREFIX}clones/counter`
const LOCK = `${UNTRACKED_PREFIX}clones/lock`

const ignore = (): void => {}
const UNCONNECTED = {
  unsentBytes: 0,
  send: ignore,
  end: ignore,
  abort: ignore,
  pause: ignore,
  resume: ignore,
}

/**
 * A machine whose snapshot is resumed twice. An object cannot be copied with its private state, so two clients run in
 * lockstep until then: they make the same calls, draw the same random numbers, and receive the same bytes.
 */
export class ClonedMachine {
  readonly copies: readonly [BalsaClient, BalsaClient]
  /** The streams of the first copy, each with the listeners of both. Undefined after the snapshot. */
  #shared: { stream: MessageStream; listeners: MessageListener[] }[] | undefined = []

  constructor(world: World, process: Process) {
    const copy = (network: Pick<Network, 'dialer'>): BalsaClient =>
      createClient(process, { plan: world.plan, network }, world.ids, Rng.of(world.plan.seed, 'clone'))
    let followed = 0
    const first = copy({
      dialer:
        (...terms) =>
        (address, path, listener) => {
          const listeners = [listener]
          const stream = world.network.dialer(...terms)(
            address,
            path,
            this.#shared ? toAll(listeners) : listener,
          )
          this.#shared?.push({ stream, listeners })
          return stream
        },
    })
    const second = copy({
      dialer:
        (...terms) =>
        (address, path, listener) => {
          if (this.#shared === undefined) return world.network.dialer(...terms)(address, path, listener)
          this.#shared[followed++]!.listeners.push(listener)
          return UNCONNECTED
        },
    })
    this.copies = [first, second]
  }

  /** Both copies find their connections broken, and go their own ways. */
  resumeTwice(): void {
    const shared = this.#shared!
    this.#shared = undefined
    for (const { stream, listeners } of shared) {
      stream.abort()
      toAll(listeners.splice(0)).closed({ code: status.UNAVAILABLE, details: 'the connection was reset' })
    }
  }
}

function toAll(listeners: readonly MessageListener[]): MessageListener {
  return {
    message: (bytes) => listeners.forEach((each) => each.message(bytes)),
    arriving: () => listeners.forEach((each) => each.arriving?.()),
    closed: (failure) => listeners.forEach((each) => each.closed(failure)),
  }
}

/** The copies of a machine never get the same number from a counter, and never hold a lock together. */
export function expectClonesApart(world: World): void {
  const phase = new LatePhase(world, 'clone')
  const { process } = phase
  const rng = Rng.of(world.plan.seed, 'clones')
  const machine = new ClonedMachine(world, process)
  const fail = (what: string): void => world.broken('sessions', what)
  const numbers = new Set<number>()
  const holds: AbortSignal[] = []
  const count = async (client: BalsaClient): Promise<void> => {
    const number = await client.increment(COUNTER)
    if (numbers.has(number)) fail(`two copies of a machine both counted to ${number}`)
    numbers.add(number)
  }
  const hold = async (client: BalsaClient): Promise<void> => {
    await using lock = await client.lock(LOCK)
    if (holds.some((other) => !other.aborted)) fail('two copies of a machine held a lock together')
    holds.push(lock.signal)
    await process.sleep(500)
  }
  const steps = rng.shuffled([count, hold, count])
  world.checked('a cloned client')
  phase.run(async () => {
    await Promise.all(machine.copies.map((client) => client.increment(COUNTER).catch(ignoreRefusal)))
    machine.resumeTwice()
    await Promise.all(
      machine.copies.map(async (client) => {
        await process.sleep(rng.between(1, 300))
        for (const step of steps) await step(client).catch(ignoreRefusal)
        await client.close()
      }),
    )
  }, fail)
}

/** Many runs allow so few sessions, or such short ones, that a call can fail even in a healthy cluster. */
function ignoreRefusal(error: unknown): void {
  if (!(error instanceof BalsaError)) throw error
}
