import type { Store } from '../../replica/store.ts'
import { keyAfter } from '../../wire/keys/range.ts'
import type { CommandResult, KeyEntry, Operation } from '../../wire/types.ts'
import { canonicalJson, type Json } from './json.ts'
import { errorBody, MaelstromError, MalformedRequest, type Body } from './protocol.ts'
import { jsonBytes, read, write, type ReadMode, type Reply, type StoreRequest } from './store.ts'

/** Parsers for store requests, by type. */
const PARSERS: Readonly<Record<string, (body: Body) => StoreRequest>> = Object.freeze({
  read: readRequest,
  write: writeRequest,
  cas: casRequest,
  generate: generateRequest,
  txn: transactionRequest,
})

export function isStoreRequestType(type: string): boolean {
  return Object.hasOwn(PARSERS, type)
}

/** Parses a store request. Throws MalformedRequest if it is invalid. */
export function parseStoreRequest(body: Body): StoreRequest {
  if (!isStoreRequestType(body.type)) throw new MalformedRequest(`"${body.type}" is not a store request`)
  return PARSERS[body.type]!(body)
}

/** Not valid JSON, so it cannot collide with a client's key. */
const COUNTER_KEY = Buffer.from('!unique-ids')

/** Not valid JSON, so no client's key can hold it. */
const NO_VALUE = Buffer.from('!')

function readRequest(body: Body): StoreRequest {
  const key = requiredField(body, 'key')
  return {
    isRead: true,
    execute(store, reads, reply) {
      const found = (entry: KeyEntry | undefined): void => reply.respond(readResponse(body, entry))
      if (reads === 'log') {
        // A compare-and-swap whose condition never holds. Its result contains the key's value at that position in the
        // log.
        const expected = { type: 'value', value: NO_VALUE } as const
        const operation = { type: 'cas', key, expected, newValue: NO_VALUE } as const
        write(store, operation, reply, ({ current }) => found(current))
      } else {
        const consistency = reads === 'local' ? 'stale' : 'linearizable'
        read(store, [key], consistency, reply, ([entry]) => found(entry))
      }
    },
  }
}

function writeRequest(body: Body): StoreRequest {
  const operation = {
    type: 'put',
    key: requiredField(body, 'key'),
    value: requiredField(body, 'value'),
  } as const
  return writeRequestFor(operation, () => ({ type: 'write_ok' }))
}

function casRequest(body: Body): StoreRequest {
  const key = requiredField(body, 'key')
  const expected = { type: 'value', value: requiredField(body, 'from') } as const
  const operation = { type: 'cas', key, expected, newValue: requiredField(body, 'to') } as const
  return writeRequestFor(operation, (result) => casResponse(body, result))
}

/** Every put gets a unique revision, which stands in for the term and index of its entry. */
function generateRequest(): StoreRequest {
  const operation = { type: 'put', key: COUNTER_KEY, value: NO_VALUE } as const
  return writeRequestFor(operation, ({ revision }) => ({ type: 'generate_ok', id: revision }))
}

function writeRequestFor(operation: Operation, toResponse: (result: CommandResult) => Body): StoreRequest {
  return {
    isRead: false,
    execute: (store, _reads, reply) =>
      write(store, operation, reply, (result) => reply.respond(toResponse(result))),
  }
}

function readResponse({ key }: Body, entry: KeyEntry | undefined): Body {
  if (entry === undefined) return keyNotFound(key)
  return { type: 'read_ok', value: JSON.parse(Buffer.from(entry.value).toString()) as Json }
}

function casResponse({ key, from }: Body, { succeeded, current }: CommandResult): Body {
  if (succeeded) return { type: 'cas_ok' }
  if (current === undefined) return keyNotFound(key)
  const text = `expected ${JSON.stringify(from)}, but found ${Buffer.from(current.value).toString()}`
  return errorBody(MaelstromError.PreconditionFailed, text)
}

function keyNotFound(key: Json | undefined): Body {
  return errorBody(MaelstromError.KeyDoesNotExist, `key ${JSON.stringify(key)} does not exist`)
}

/** The bytes of a required field. */
function requiredField(body: Body, name: string): Uint8Array {
  const value = body[name]
  if (value === undefined) throw new MalformedRequest(`${body.type} requires "${name}"`)
  return jsonBytes(name, value)
}

/** One operation of a Maelstrom transaction: `r` reads a list, and `append` appends a value to it. */
type MicroOperation = readonly [type: 'r' | 'append', key: Json, value: Json]

/** A transaction that keeps conflicting is aborted after this many attempts. */
const MAX_ATTEMPTS = 20

/** The size limit of the store's response to a transaction, which needs a few bytes per list written. */
const MAX_RESPONSE_BYTES = 64 * 1024

/** The stored entry of each list, by name. Undefined if the list does not exist. */
type StoredLists = ReadonlyMap<string, KeyEntry | undefined>
/** Lists, by their key in the store. */
type Lists = ReadonlyMap<string, readonly Json[]>

/**
 * Parses a `txn`, a transaction that reads lists and appends to them. Throws MalformedRequest if it is invalid.
 *
 * The store has no append operation, so the leader reads the lists and writes the extended ones on the condition that
 * none has changed since. If one has, nothing is written and the leader retries.
 */
function transactionRequest({ txn }: Body): StoreRequest {
  if (!isTransaction(txn))
    throw new MalformedRequest(
      'txn requires "txn" to be a list of ["r", key, null] and ["append", key, value]',
    )
  // Reject it up front if any part of it cannot be stored.
  jsonBytes('txn', txn)
  return {
    isRead: txn.every(([type]) => type === 'r'),
    execute: (store, reads, reply) => attempt(store, txn, reads, reply, MAX_ATTEMPTS),
  }
}

function isTransaction(txn: unknown): txn is readonly MicroOperation[] {
  const isOperation = (each: unknown): boolean =>
    Array.isArray(each) && each.length === 3 && (each[0] === 'r' || each[0] === 'append')
  return Array.isArray(txn) && txn.length > 0 && txn.every(isOperation)
}

function attempt(
  store: Store,
  txn: readonly MicroOperation[],
  reads: ReadMode,
  reply: Reply,
  attemptsLeft: number,
): void {
  const names = [...new Set(txn.map(([, key]) => listKey(key)))]
  const commits = reads === 'log' || txn.some(([type]) => type === 'append')
  // A transaction that commits can start from stale lists, because its conditions then fail.
  const consistency = commits || reads === 'local' ? 'stale' : 'linearizable'
  read(store, names.map(bytes), consistency, reply, (entries) => {
    const found = new Map(names.map((name, index) => [name, entries[index]]))
    const { done, longer: extended } = evaluate(txn, found)
    const respond = (): void => reply.respond({ type: 'txn_ok', txn: done })
    if (!commits) return respond()
    write(store, commitOperation(found, extended), reply, ({ succeeded }) => {
      if (succeeded) respond()
      else if (attemptsLeft > 1) attempt(store, txn, reads, reply, attemptsLeft - 1)
      else
        reply.respond(errorBody(MaelstromError.TxnConflict, 'transaction aborted after repeated conflicts'))
    })
  })
}

/** Returns the operations with their read results, and the lists that they appended to. */
function evaluate(
  txn: readonly MicroOperation[],
  found: StoredLists,
): { done: readonly MicroOperation[]; longer: Lists } {
  const extended = new Map<string, readonly Json[]>()
  const done = txn.map((operation): MicroOperation => {
    const [type, key, value] = operation
    const name = listKey(key)
    const list = extended.get(name) ?? listOf(found.get(name))
    if (type === 'r') return [type, key, list]
    extended.set(name, [...(list ?? []), value])
    return operation
  })
  return { done, longer: extended }
}

/** Writes the extended lists if no list has changed since it was read. A missing key has revision 0. */
function commitOperation(found: StoredLists, extended: Lists): Operation {
  return {
    type: 'transaction',
    conditions: Array.from(found, ([name, entry]) => ({
      from: bytes(name),
      to: keyAfter(bytes(name)),
      subject: 'modRevision',
      comparison: 'equal',
      with: entry?.modRevision ?? 0,
    })),
    then: Array.from(extended, ([name, list]) => ({
      type: 'put',
      key: bytes(name),
      value: bytes(JSON.stringify(list)),
      previous: false,
    })),
    otherwise: [],
    maxAnswerBytes: MAX_RESPONSE_BYTES,
  }
}

/** A list's key in the store. It is not valid JSON, so it cannot collide with a lin-kv register. */
function listKey(key: Json): string {
  return `!list ${canonicalJson(key)}`
}

function listOf(entry: KeyEntry | undefined): readonly Json[] | null {
  return entry === undefined ? null : (JSON.parse(Buffer.from(entry.value).toString()) as readonly Json[])
}

function bytes(text: string): Uint8Array {
  return Buffer.from(text)
}
