import type { BalsaClient } from '../../../src/client/client.ts'
import type { Entry } from '../../../src/client/calls/results.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

const KEYS: readonly string[] = [`${UNTRACKED_PREFIX}updated 1`, `${UNTRACKED_PREFIX}updated 2`]

interface UpdateCall {
  /** The value and the revision of each of its changes in the log, by key. */
  readonly written: Map<string, string>
  hasFailed: boolean
}

/**
 * Calls `update` and `updateMany`. Each value names the call that wrote it and the call whose value it replaces, so the
 * log shows a lost or repeated update.
 */
export class SimulatedUpdates {
  readonly #world: WorldView
  readonly #think: () => Promise<void>
  readonly #calls = new Map<string, UpdateCall>()

  /** @param think delays a function, so that other writes get between its read and its write */
  constructor(world: WorldView, think: () => Promise<void>) {
    this.#world = world
    this.#think = think
  }

  update(client: BalsaClient, signal: AbortSignal | undefined): Promise<void> {
    return this.#check(async (next) => {
      const change = (entry: Entry | undefined): Promise<string> => this.#think().then(() => next(entry))
      const { revision, value } = await client.update(KEYS[0]!, change, { signal })
      return { revision, values: [value] }
    })
  }

  updateMany(client: BalsaClient, signal: AbortSignal | undefined): Promise<void> {
    return this.#check((next) =>
      client.updateMany(KEYS, (entries) => this.#think().then(() => entries.map(next)), { signal }),
    )
  }

  changed({ key, before, now }: LedgerChange): void {
    if (!KEYS.includes(key) || now.value === undefined) return
    const id = writerOf(now.value)
    const { written, hasFailed } = this.#calls.get(id)!
    if (now.value !== valueAfter(before?.value, id))
      this.#broken(`"${now.value}" overwrote "${before?.value}"`)
    if (written.has(key)) this.#broken(`update ${id} was applied twice`)
    if (hasFailed) this.#broken(`update ${id} was applied after it had failed for certain`)
    written.set(key, `${now.value} at ${now.revision}`)
  }

  async #check(
    run: (next: (entry: Entry | undefined) => string) => Promise<{ revision: number; values?: string[] }>,
  ): Promise<void> {
    const id = `${this.#calls.size + 1}`
    const call: UpdateCall = { written: new Map(), hasFailed: false }
    this.#calls.set(id, call)
    try {
      const { revision, values } = await run((entry) => valueAfter(entry?.text(), id))
      const returned = values?.map((value) => `${value} at ${revision}`).join()
      const written = [...call.written.values()].join()
      if (returned !== written) this.#broken(`update ${id} returned "${returned}", but wrote "${written}"`)
    } catch (error) {
      call.hasFailed = error instanceof BalsaError && !error.outcomeUnknown
      if (call.hasFailed && call.written.size > 0)
        this.#broken(`update ${id} failed for certain, but was applied`)
      throw error
    }
  }

  #broken(problem: string): void {
    this.#world.broken('updates', problem)
  }
}

function valueAfter(before: string | undefined, id: string): string {
  return `${id} after ${before === undefined ? 'none' : writerOf(before)}`
}

function writerOf(value: string): string {
  return value.split(' ')[0]!
}
