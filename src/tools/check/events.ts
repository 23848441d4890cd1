import type { KvEntry, KvExpectation } from './models/kv.ts'
import type { Operation } from './types.ts'

/** An operation is invoked, completes, definitely fails, or has an unknown outcome. */
export type EventType = 'invoke' | 'ok' | 'fail' | 'info'

/** One line of a history. `docs/chaos-reference.md` lists the fields of each operation. */
export interface HistoryEvent {
  /** The calling process. It runs one operation at a time. */
  readonly process: number | string
  readonly type: EventType
  /** Milliseconds since an arbitrary origin. For display only: line order determines the order of events. */
  readonly time?: number
  /** Required for an `invoke`, optional for other types. */
  readonly op?: string
  readonly key?: string
  readonly value?: unknown
  readonly expected?: unknown
  /** For a get or read of several keys. */
  readonly keys?: readonly string[]
  /** For a put of several keys. */
  readonly pairs?: readonly (readonly [key: string, value: unknown])[]
  readonly revision?: number
  readonly entry?: KvEntry | null
  /** For a get of several keys: one entry per key. */
  readonly entries?: readonly (KvEntry | null)[]
  readonly deleted?: boolean
  readonly succeeded?: boolean
  readonly current?: KvEntry | null
  /** A human-readable reason for the failure. */
  readonly error?: string
}

/** The key used for operations that have none. A history of a single object needs no keys. */
const DEFAULT_KEY = 'the register'

/** An invalid history. The message says what is wrong and, if it was parsed from text, on which line. */
export class HistoryError extends Error {
  override readonly name = 'HistoryError'
}

/** One key's part of a request. */
interface Part {
  readonly key: string
  readonly input: Readonly<Record<string, unknown>>
}

type Fields = Readonly<Record<string, unknown>>

/** Converts an operation's event fields into the per-key input and output that the models take. */
interface Translator {
  parts(event: HistoryEvent): readonly Part[]
  output(event: HistoryEvent, part: number): Fields
}

/**
 * Pairs the events of a history into operations.
 *
 * A request for several keys becomes one operation per key. Failed operations are omitted, because they did not
 * happen. Operations that never complete, or complete with `info`, have an unknown outcome.
 *
 * @throws HistoryError
 */
export function toOperations<Input, Output>(events: Iterable<HistoryEvent>): Operation<Input, Output>[] {
  const operations: Operation<Input, Output>[] = []
  const pending = new Map<number | string, { event: HistoryEvent; call: number }>()
  let position = 0
  for (const recorded of events) {
    const call = position++
    try {
      const event = normalize(recorded)
      if (event.type === 'invoke') {
        if (pending.has(event.process)) {
          throw new HistoryError(
            `process ${event.process} invokes an operation before its previous one has completed`,
          )
        }
        partsOf(event)
        pending.set(event.process, { event, call })
        continue
      }
      const invocation = pending.get(event.process)
      if (!invocation)
        throw new HistoryError(`process ${event.process} completes an operation that it never invoked`)
      pending.delete(event.process)
      if (event.type !== 'fail') operations.push(...pair(invocation, event, call))
    } catch (error) {
      if (!(error instanceof HistoryError)) throw error
      throw new HistoryError(`event ${position}: ${error.message}`)
    }
  }
  for (const invocation of pending.values()) operations.push(...pair(invocation, undefined, Infinity))
  return operations.sort((a, b) => a.call - b.call)

  function pair(
    invocation: { event: HistoryEvent; call: number },
    end: HistoryEvent | undefined,
    position: number,
  ): Operation<Input, Output>[] {
    const { event, call } = invocation
    const isKnown = end?.type === 'ok'
    return partsOf(event).map(
      ({ key, input }, index) =>
        ({
          process: event.process,
          key,
          input,
          output: isKnown ? translatorFor(event).output(end, index) : undefined,
          call,
          return: isKnown ? position : Infinity,
          ...(event.time === undefined ? {} : { callTime: event.time }),
          ...(end?.time === undefined || !isKnown ? {} : { returnTime: end.time }),
        }) as Operation<Input, Output>,
    )
  }
}

/** The numeric fields of a response. */
const NUMERIC_FIELDS: ReadonlySet<string> = new Set(['revision', 'modRevision', 'createRevision', 'version'])

/** The fields that hold entries, or a condition that looks like one. */
const ENTRY_FIELDS: ReadonlySet<string> = new Set(['entry', 'entries', 'current', 'expected'])

/**
 * Normalizes an event for comparison by the models. Protobuf's JSON encodes integers as strings, where "10" sorts
 * before "9". Object and array values are serialized, because objects compare by identity.
 */
function normalize<T extends object>(fields: T): T {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]: [string, unknown]) => [name, normalizeField(name, value)]),
  ) as T
}

function normalizeField(name: string, value: unknown): unknown {
  if (NUMERIC_FIELDS.has(name)) {
    if (value === undefined || typeof value === 'number') return value
    if (typeof value === 'string' && /^\d+$/.test(value)) return Number(value)
    throw new HistoryError(`"${name}" must be an integer, not ${JSON.stringify(value)}`)
  }
  if (typeof value !== 'object' || value === null) return value
  if (name === 'value') return JSON.stringify(value)
  if (name === 'pairs' && Array.isArray(value))
    return value.map(([key, each]: [string, unknown]) => [key, normalizeField('value', each)])
  if (!ENTRY_FIELDS.has(name)) return value
  return Array.isArray(value) ? value.map((each) => normalizeField('entry', each)) : normalize(value)
}

function partsOf(event: HistoryEvent): readonly Part[] {
  return translatorFor(event).parts(event)
}

function translatorFor({ op }: HistoryEvent): Translator {
  const translator = op === undefined ? undefined : TRANSLATORS[op]
  if (!translator) {
    throw new HistoryError(
      `unknown "op" ${JSON.stringify(op)}: expected one of ${Object.keys(TRANSLATORS).join(', ')}`,
    )
  }
  return translator
}

function keyOf({ key = DEFAULT_KEY }: HistoryEvent): string {
  if (typeof key !== 'string') throw new HistoryError('"key" must be a string')
  return key
}

/** Returns a required field. */
function required<T>(value: T | undefined, name: string, where: string): T {
  if (value === undefined) throw new HistoryError(`${where} requires "${name}"`)
  return value
}

/** Omits undefined fields. */
function definedFields(fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined))
}

function expectationOf(expected: unknown): KvExpectation {
  const fields = typeof expected === 'object' && expected !== null ? Object.keys(expected) : []
  if (!['value', 'modRevision', 'absent'].some((name) => fields.includes(name))) {
    throw new HistoryError('"expected" must be {"value"}, {"modRevision"} or {"absent": true}')
  }
  return expected as KvExpectation
}

function singleKey(
  input: (event: HistoryEvent) => Fields,
  output: (event: HistoryEvent) => Fields,
): Translator {
  return { parts: (event) => [{ key: keyOf(event), input: input(event) }], output }
}

const TRANSLATORS: Readonly<Record<string, Translator>> = Object.freeze({
  // Operations on a register.
  read: singleKey(
    () => ({ op: 'read' }),
    ({ value }) => ({ value: required(value, 'value', 'a read response') }),
  ),
  write: singleKey(
    ({ value }) => ({ op: 'write', value: required(value, 'value', 'a write') }),
    () => ({}),
  ),
  // Operations on a store with revisions, or on a string.
  get: {
    parts: (event) => (event.keys ?? [keyOf(event)]).map((key) => ({ key, input: { op: 'get' } })),
    output: ({ entry, entries, revision, value }, part) => {
      if (value !== undefined) return { value }
      const seen = entries ? entries[part] : entry
      return definedFields({
        entry: required(seen, entries ? 'entries' : 'entry', 'a get response'),
        revision,
      })
    },
  },
  put: {
    parts: (event) =>
      event.pairs
        ? event.pairs.map(([key, value]) => ({ key, input: { op: 'put', value } }))
        : [{ key: keyOf(event), input: { op: 'put', value: required(event.value, 'value', 'a put') } }],
    output: ({ revision }) => definedFields({ revision }),
  },
  append: singleKey(
    ({ value }) => ({ op: 'append', value: required(value, 'value', 'an append') }),
    () => ({}),
  ),
  delete: singleKey(
    () => ({ op: 'delete' }),
    ({ deleted, revision }) =>
      definedFields({ deleted: required(deleted, 'deleted', 'a delete response'), revision }),
  ),
  // For a register, `expected` is a value. For a store, it is an object that names the condition.
  cas: singleKey(
    ({ value, expected }) => {
      const isStore = typeof expected === 'object' && expected !== null
      return {
        op: 'cas',
        expected: isStore ? expectationOf(expected) : required(expected, 'expected', 'a cas'),
        value: required(value, 'value', 'a cas'),
      }
    },
    ({ succeeded, revision, current }) =>
      definedFields({ succeeded: required(succeeded, 'succeeded', 'a cas response'), revision, current }),
  ),
})
