import { Random } from '../../../src/raft/random.ts'

/** A seeded random number generator with the distributions that a simulation needs. */
export class Rng {
  readonly #random: Random

  constructor(seed: number) {
    this.#random = new Random(seed)
  }

  /** Derives an independent stream for each part of a run, so that one part's draws do not affect the others. */
  static of(seed: number, name: string): Rng {
    let mixed = Math.imul(seed ^ 0x9e3779b9, 0x85ebca6b) ^ (seed / 0x1_0000_0000)
    for (let i = 0; i < name.length; i++) mixed = Math.imul(mixed ^ name.charCodeAt(i), 0x01000193)
    return new Rng(mixed >>> 0)
  }

  /** An integer in [0, `bound`). */
  below(bound: number): number {
    return this.#random.below(bound)
  }

  /** A number in [0, 1). */
  unit(): number {
    return this.#random.below(0x1_0000_0000) / 0x1_0000_0000
  }

  chance(probability: number): boolean {
    return probability > 0 && this.unit() < probability
  }

  /** A number in [`low`, `high`). */
  between(low: number, high: number): number {
    return low + this.unit() * (high - low)
  }

  /** A sample from an exponential distribution. */
  exponential(mean: number): number {
    return rounded(-mean * Math.log(1 - this.unit()))
  }

  /** A sample from a Pareto distribution: usually near `min`, occasionally far above it, and capped at `max`. */
  heavyTailed(min: number, shape: number, max: number): number {
    return rounded(Math.min(max, min * Math.exp(-Math.log(1 - this.unit()) / shape)))
  }

  bytes(count: number): Uint8Array {
    return Uint8Array.from({ length: count }, () => this.below(256))
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)]!
  }

  /** Picks one of the choices, with a probability proportional to its weight. */
  weighted<T>(choices: readonly T[], weightOf: (choice: T) => number): T {
    const total = choices.reduce((sum, choice) => sum + weightOf(choice), 0)
    let remaining = this.unit() * total
    for (const choice of choices) {
      remaining -= weightOf(choice)
      if (remaining < 0) return choice
    }
    return choices[choices.length - 1]!
  }

  shuffled<T>(items: readonly T[]): T[] {
    const mixed = [...items]
    for (let i = mixed.length - 1; i > 0; i--) {
      const j = this.below(i + 1)
      ;[mixed[i], mixed[j]] = [mixed[j]!, mixed[i]!]
    }
    return mixed
  }
}

/**
 * Rounds to a multiple of 1/1024, so that sums are exact. The last bits of a logarithm (and even more so of a power)
 * can differ between optimized and unoptimized code, and a replay must not depend on that.
 */
function rounded(value: number): number {
  return Math.round(value * 1024) / 1024
}
