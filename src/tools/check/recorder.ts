import type { Clock } from '../../common/clock.ts'
import { JsonSplitter, parseJson } from '../../common/json.ts'
import { TextError } from '../../common/text.ts'
import { type HistoryEvent, toOperations, HistoryError } from './events.ts'
import type { Operation } from './types.ts'

type Fields = Omit<HistoryEvent, 'process' | 'type' | 'time' | 'op'>

/** A request: the operation, its key and its values. */
export type Request = Fields & { readonly op: string }

/**
 * Records a history as it happens. Each client is a process. A client with concurrent requests needs a separate
 * process for each. After `info`, a process continues under the same name.
 *
 * Record `invoke` before sending the request, and the completion after the response arrives. That way operations can
 * only appear longer than they were, so a legal history never looks illegal.
 */
export class HistoryRecorder {
  readonly #clock: Pick<Clock, 'now'>
  readonly #events: HistoryEvent[] = []

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** Records that the process is sending a request. */
  invoke(process: number | string, request: Request): void {
    this.#events.push({ process, type: 'invoke', time: this.#clock.now(), ...request })
  }

  /** Records that the process received a response. */
  ok(process: number | string, response: Fields = {}): void {
    this.#events.push({ process, type: 'ok', time: this.#clock.now(), ...response })
  }

  /** Records that the operation definitely did not happen, and never will. */
  fail(process: number | string, error?: string): void {
    this.#end(process, 'fail', error)
  }

  /** Records an unknown outcome: the operation may have happened, may still happen, or may never happen. */
  info(process: number | string, error?: string): void {
    this.#end(process, 'info', error)
  }

  get events(): readonly HistoryEvent[] {
    return this.#events
  }

  /**
   * Returns the history in the form that `check` takes.
   * @throws HistoryError if a process had two concurrent requests, or a response lacks a field that the check needs
   */
  operations<Input, Output>(): Operation<Input, Output>[] {
    return toOperations<Input, Output>(this.#events)
  }

  /** The history as JSON lines, in the format of `balsa check`. */
  toText(): string {
    return formatHistory(this.#events)
  }

  #end(process: number | string, type: 'fail' | 'info', error: string | undefined): void {
    const event = { process, type, time: this.#clock.now() }
    this.#events.push(error === undefined ? event : { ...event, error })
  }
}

const TYPES: readonly unknown[] = ['invoke', 'ok', 'fail', 'info']

/**
 * Parses a history of JSON events, either one per line or in a single array, as `jq` and `jq -s` write them.
 *
 * @throws HistoryError if an item is not a valid event
 */
export function parseHistory(text: string): HistoryEvent[] {
  const events: HistoryEvent[] = []
  const splitter = new JsonSplitter()
  for (const part of [...splitter.split(text), ...splitter.end()]) {
    const problem = (message: string): HistoryError => new HistoryError(`line ${part.line}: ${message}`)
    let event: HistoryEvent | null
    try {
      event = parseJson(part.text, part.line) as HistoryEvent | null
    } catch (error) {
      if (error instanceof TextError) throw new HistoryError(error.message)
      throw problem(`invalid JSON: ${(error as Error).message}`)
    }
    if (typeof event !== 'object' || event === null) throw problem('expected a JSON object')
    if (!TYPES.includes(event.type)) throw problem('"type" must be invoke, ok, fail or info')
    if (!['number', 'string'].includes(typeof event.process))
      throw problem('"process" must be a number or a string')
    events.push(event)
  }
  return events
}

/** Serializes a history in the format that `parseHistory` reads. */
export function formatHistory(events: Iterable<HistoryEvent>): string {
  return Array.from(events, (event) => `${JSON.stringify(event)}\n`).join('')
}
