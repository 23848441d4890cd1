import type { BalsaClient, Entry, Mirror, Range } from '../../src/index.ts'

/** Compares each mirror with a scan at the mirror's revision. */
export class Mirrors {
  readonly #client: BalsaClient
  readonly #mirrors: readonly (readonly [Range, Mirror])[]
  readonly differences: string[] = []
  comparisons = 0

  private constructor(client: BalsaClient, mirrors: readonly (readonly [Range, Mirror])[]) {
    this.#client = client
    this.#mirrors = mirrors
  }

  static async open(client: BalsaClient, ranges: readonly Range[]): Promise<Mirrors> {
    const mirrors = ranges.map(async (range) => [range, await client.mirror(range)] as const)
    return new Mirrors(client, await Promise.all(mirrors))
  }

  /** True if all mirrors have reached this revision. */
  haveReached(revision: number): boolean {
    return this.#mirrors.every(([, mirror]) => mirror.revision >= revision)
  }

  /** Rejects if a scan fails. */
  async compare(): Promise<void> {
    for (const [range, mirror] of this.#mirrors) {
      const { revision } = mirror
      const shown = Array.from(mirror.values(), formatEntry).sort()
      const found: string[] = []
      for await (const entry of this.#client.scan(range, { revision })) found.push(formatEntry(entry))
      this.comparisons++
      const [one, other] = [shown.join(', '), found.sort().join(', ')]
      if (one !== other) {
        const what = `a mirror of ${JSON.stringify(range)} at revision ${revision}`
        this.differences.push(`${what} had ${one}, instead of ${other}`)
      }
    }
  }
}

function formatEntry(entry: Entry): string {
  return `${Buffer.from(entry.key).toString()} = ${entry.text()} since ${entry.modRevision}`
}
