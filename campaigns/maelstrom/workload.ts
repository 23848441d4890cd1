import type { Client, Reply } from './client.ts'

/** What a history shows. `undecided`: the checker gave up. */
export type Verdict = 'valid' | 'violation' | 'undecided'

/** Requests of a kind, the history of them, and the rules for it. */
export interface Workload {
  /** The codes of errors that answer a request as well as a success does. */
  readonly answers: ReadonlySet<unknown>
  /** Sends a random request for a client, and records what became of it. */
  ask(client: Client): Promise<Reply>
  /** Every client reads the keys that were worked on last: what was acknowledged has to be there. */
  readAll(clients: readonly Client[]): Promise<void>
  /** Checks the history. The explanation says what is wrong with it. */
  judge(): { readonly verdict: Verdict; readonly explanation: string }
  /** The history as JSON lines. */
  toText(): string
}
