/** A write or read that came with a token that was too old. */
export interface Refusal {
  readonly register: string
  readonly token: number
  readonly at: number
}

/** The outside world that the locks protect: numbers that refuse whoever comes with an older token than they have seen. */
export class Registers {
  readonly #registers = new Map<string, { value: number; newest: number; writes: number }>()
  readonly refusals: Refusal[] = []

  /** Reads a register, or writes `value`. Returns what it is then; undefined if the token is too old. */
  visit(register: string, token: number, value: number | undefined, at: number): number | undefined {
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

  /** Each accepted write added one to what its holder had read. If one was overwritten, the number is too small. */
  lostWrites(): string[] {
    const lost = [...this.#registers].filter(([, { value, writes }]) => value !== writes)
    return lost.map(([name, { value, writes }]) => `${name} is ${value} after ${writes} writes`)
  }
}
