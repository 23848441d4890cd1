/** A read or write with a stale token. */
export interface Refusal {
  readonly register: string
  readonly token: number
  readonly at: number
}

/**
 * The external resource that the locks protect: counters that refuse any token older than the newest they have seen.
 */
export class Registers {
  readonly #registers = new Map<string, { value: number; newest: number; writes: number }>()
  readonly refusals: Refusal[] = []

  /** Reads a register, or writes `value`. Returns the resulting value, or undefined if the token is stale. */
  access(register: string, token: number, value: number | undefined, at: number): number | undefined {
    const found = this.#registers.get(register) ?? { value: 0, newest: 0, writes: 0 }
    this.#registers.set(register, found)
    if (token < found.newest) {
      this.refusals.push({ register, token, at })
      return undefined
    }
    found.newest = token
    if (value !== undefined) {
      found.value = value
      found.writes++
    }
    return found.value
  }

  /**
   * Each accepted write incremented the value that its holder had read, so a lost write leaves the counter too low.
   */
  lostWrites(): string[] {
    const lost = [...this.#registers].filter(([, { value, writes }]) => value !== writes)
    return lost.map(([name, { value, writes }]) => `${name} is ${value} after ${writes} writes`)
  }
}
