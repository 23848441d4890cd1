import { describe, it } from 'node:test'

/** A place that removes or sets aside a file, deletes from an archive, records a verdict, or exits with 4, 7 or 8. */
export interface Row {
  readonly place: string
  /** What it acts on. */
  readonly evidence: string
  /** An innocent way to produce that evidence, or something like it. */
  readonly cause: string
  /** Produces the cause, and asserts the right behavior. */
  check(): void | Promise<void>
}

export function testRows(subject: string, rows: readonly Row[]): void {
  describe(subject, () => {
    for (const row of rows) it(`${row.place}: ${row.cause}`, () => row.check())
  })
}
