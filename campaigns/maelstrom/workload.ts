import type { Client, Reply } from './client.ts'

/** The result of checking a history. `undecided` means that the checker gave up. */
export type Verdict = 'valid' | 'violation' | 'undecided'

/** A kind of request, with its history and consistency rules. */
export interface Workload {
  /** Error codes that count as a completed request. */
  readonly expectedErrors: ReadonlySet<unknown>
  /** Sends a random request from a client, and records the outcome. */
  sendRandom(client: Client): Promise<Reply>
  /** Every client reads the most recently used keys, which must reflect all acknowledged writes. */
  readAll(clients: readonly Client[]): Promise<void>
  /** Checks the history. The explanation says what is wrong with it. */
  check(): { readonly verdict: Verdict; readonly explanation: string }
  /** The history as JSON lines. */
  toText(): string
}
