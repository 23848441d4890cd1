import type { Clock } from '../../src/common/clock.ts'

/** The duration of a lookup in milliseconds, and its address, or an error code in capitals. */
export type Response = readonly [number, string]

/** Lookups on a virtual clock. As in Node, two run at a time and the others wait. */
export class FakeDns {
  readonly responses = new Map<string, Response>()
  /** The name of every lookup so far. */
  readonly started: string[] = []
  readonly #clock: Clock
  /** When each slot is free. */
  readonly #slots = [0, 0]

  constructor(clock: Clock) {
    this.#clock = clock
  }

  readonly lookup = (name: string): Promise<readonly string[]> => {
    const [milliseconds, result] = this.responses.get(name)!
    const now = this.#clock.now()
    const endsAt = Math.max(now, this.#slots.sort((a, b) => a - b).shift()!) + milliseconds
    this.#slots.push(endsAt)
    this.started.push(name)
    return new Promise((resolve, reject) =>
      this.#clock.after(endsAt - now, () =>
        result.startsWith('E')
          ? reject(Object.assign(new Error(result), { code: result }))
          : resolve([result]),
      ),
    )
  }
}
