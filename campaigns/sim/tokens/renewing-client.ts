import type { BalsaClient } from '../../../src/client/client.ts'
import { refusesToken } from '../../../src/client/access/credentials.ts'
import { BalsaError, CompactedError } from '../../../src/common/errors.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { describeChange, describeExpected, ExpectedChanges } from '../workload/expected-changes.ts'
import { createClient } from '../workload/library.ts'
import type { WorldView } from '../world-view.ts'
import { SECRET, type Token } from './model.ts'

/** A library client that logs in with `getToken`. It keeps one watch open, which must have no gaps. */
export class RenewingClient {
  /** The token that it got last. */
  token: Token | undefined
  /** While this is false, the source may lack a good token for longer than a watch waits. */
  mustKeepWatching = false
  readonly #world: WorldView
  readonly #process: Process
  readonly #client: BalsaClient
  #deliveredRevision = 0
  #writes = 0

  constructor(world: WorldView, name: string, source: () => Token) {
    this.#world = world
    this.#process = new Process(name, world.events)
    const getToken = async (): Promise<string> => {
      const next = source()
      if (this.token !== undefined && next.text !== this.token.text)
        world.countRequest(`tokens: ${this.token.kind} ones replaced by a client`)
      this.token = next
      return next.text
    }
    const rng = Rng.of(world.plan.seed, name)
    this.#client = createClient(this.#process, world, world.ids, rng, undefined, { login: { getToken } })
    this.#watch().catch((error: unknown) => world.threw(error))
  }

  /** Resolves to true if a write succeeds, and the watch delivers it promptly. */
  async seesOwnWrite(): Promise<boolean> {
    try {
      const { revision } = await this.#client.put(SECRET, `${this.#process.name} ${++this.#writes}`)
      for (let waitMs = 50; waitMs < 1000 && this.#deliveredRevision < revision; waitMs *= 2)
        await this.#process.sleep(waitMs)
      return this.#deliveredRevision >= revision
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      this.#world.trace.note(this.#process.name, () => error.message)
      return false
    }
  }

  async #watch(): Promise<void> {
    const world = this.#world
    for (; ; await this.#process.sleep(250)) {
      const fromRevision = world.ledger.revision + 1
      const expected = new ExpectedChanges(world.ledger, { key: SECRET }, fromRevision)
      try {
        for await (const change of this.#client.watch({ key: SECRET }, { fromRevision, timeoutMs: 5000 })) {
          const [got, wanted] = [
            describeChange(change),
            expected.next && describeExpected(expected.next, false),
          ]
          if (got !== wanted) world.broken('watches', `${this.#process.name} got ${got}, expected ${wanted}`)
          expected.advance()
          this.#deliveredRevision = change.revision
        }
      } catch (error) {
        const isAllowed =
          error instanceof CompactedError ||
          world.excuse('the client has no good token', refusesToken(error) && !this.mustKeepWatching)
        if (!isAllowed) world.broken('watches', `the watch of ${this.#process.name} failed: ${String(error)}`)
      }
    }
  }
}
