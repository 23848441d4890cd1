import type { Model, Operation, WholeProblem } from '../types.ts'

/** An entry in the response to a get or a failed cas. Missing fields are not checked. */
export interface KvEntry {
  readonly value: string
  readonly modRevision?: number
  readonly createRevision?: number
  readonly version?: number
}

/** The condition of a cas: the key has this value, was last changed at this revision, or is absent. */
export type KvExpectation =
  { readonly value: string } | { readonly modRevision: number } | { readonly absent: true }

export type KvInput =
  | { readonly op: 'get' }
  | { readonly op: 'put'; readonly value: string }
  | { readonly op: 'delete' }
  | { readonly op: 'cas'; readonly expected: KvExpectation; readonly value: string }

/** A response. Missing fields are not checked, except for the entry of a get and the success of a cas or delete. */
export interface KvOutput {
  /** The store's revision: the one a write created, or the one a read observed. */
  readonly revision?: number
  /** For a get. Null if the key did not exist. */
  readonly entry?: KvEntry | null
  /** For a delete. False if the key did not exist. */
  readonly deleted?: boolean
  /** For a cas. False if the condition did not hold. */
  readonly succeeded?: boolean
  /** For a failed cas: the current entry. Null if the key did not exist. */
  readonly current?: KvEntry | null
}

/** A revision that is either known exactly or known to lie between two bounds. */
interface Revision {
  /** The revision if `exact`; otherwise an exclusive lower bound. */
  readonly value: number
  readonly exact: boolean
  /** An exclusive upper bound. */
  readonly below: number
}

/** The entry of a key. */
interface KvRecord {
  readonly value: string
  /** Undefined if unknown. */
  readonly version: number | undefined
  /** Equal to `modified` while the version is 1. */
  readonly created: Revision
  readonly modified: Revision
}

/** An entry about which nothing is known. */
const ANYTHING = 'anything'

/** The state of a key, and what its own operations reveal about the store's revision. */
interface KvState {
  /** An inclusive lower bound on the store's revision. */
  readonly floor: number
  /** Undefined if the key does not exist. */
  readonly record: KvRecord | typeof ANYTHING | undefined
}

/**
 * One key of a store with revisions that responds like Balsa. A put increments the store's revision and returns it. A
 * get returns the value and the revisions at which the key was created and last changed, or nothing. The key is
 * initially absent. Fields missing from a response are not checked.
 *
 * The store's revision never decreases, so each response constrains later ones. The revision of a write with an
 * unknown outcome is undetermined until a response reveals it.
 */
export const kvModel: Model<KvState, KvInput, KvOutput> = Object.freeze({
  name: 'kv',
  initial: Object.freeze({ floor: 0, record: undefined }),
  anything: Object.freeze({ floor: 0, record: ANYTHING }),

  step(state: KvState, input: KvInput, output: KvOutput | undefined): KvState | undefined {
    switch (input.op) {
      case 'get':
        return output === undefined ? state : advanceTo(observe(state, output.entry ?? null), output.revision)
      case 'put':
        return write(state, input.value, output?.revision)
      case 'delete':
        if (output?.deleted === false) return advanceTo(observe(state, null), output.revision)
        // The response does not say whether the key existed.
        if (output !== undefined && output.deleted === undefined && state.record === undefined) return state
        return state.record === undefined ? undefined : change(state, undefined, output?.revision)
      case 'cas':
        return compareAndSwap(state, input.expected, input.value, output)
    }
  },

  keyOf({ floor, record }: KvState) {
    if (!record || record === ANYTHING) return `${floor} ${record}`
    const { value, version, created, modified } = record
    return `${floor} ${revisionKey(created)} ${revisionKey(modified)} ${version} ${value}`
  },

  observes: (input: KvInput, output: KvOutput | undefined) =>
    input.op === 'get' ||
    (input.op === 'cas' && output?.succeeded === false) ||
    (input.op === 'delete' && output?.deleted === false),

  focus(history: readonly Operation<KvInput, KvOutput>[]) {
    const focus = focusKv(history)
    const focused: Model<KvState, KvInput, KvOutput> = {
      ...kvModel,
      step: (state, input, output) => focus.simplify(kvModel.step(state, input, output)),
    }
    return { model: focused, operations: focus.operations }
  },

  loosen: (input: KvInput): KvInput => (input.op === 'cas' ? { op: 'put', value: input.value } : input),

  level: Object.freeze({
    of: ({ floor }: KvState) => floor,
    ceiling: (input: KvInput, output: KvOutput | undefined) => {
      if (output?.revision === undefined) return Infinity
      return kvModel.observes(input, output) ? output.revision : output.revision - 1
    },
  }),

  checkWhole: checkRevisions,
  describe: describeKv,
  describeState: describeKvState,
  kind: ({ op }: KvInput) => (op === 'get' ? 'read' : op === 'put' ? 'write' : op),
})

function revisionKey({ value, exact, below }: Revision): string {
  return exact ? `${value}` : `>${value}<${below}`
}

/** Advances the store to this revision. Returns undefined if the store is already past it. */
function advanceTo(state: KvState | undefined, revision: number | undefined): KvState | undefined {
  if (state === undefined || revision === undefined || revision === state.floor) return state
  return revision < state.floor ? undefined : { ...state, floor: revision }
}

/** Refines the state with the entry in a response. Returns undefined if they contradict each other. */
function observe(state: KvState, seen: KvEntry | null): KvState | undefined {
  const { floor, record } = state
  if (record === ANYTHING) return { floor, record: seen === null ? undefined : firstSeen(seen) }
  if (record === undefined || seen === null) return record === undefined && seen === null ? state : undefined
  if (record.value !== seen.value) return undefined
  const version = record.version ?? seen.version
  if (seen.version !== undefined && version !== seen.version) return undefined
  const modified = reconcile(record.modified, seen.modRevision)
  let created = record.version === 1 ? modified : record.created
  created = created && reconcile(created, seen.createRevision)
  if (modified === undefined || created === undefined) return undefined
  if (modified === record.modified && created === record.created && version === record.version) return state
  // Each change to the key used up at least one revision.
  const areKnown = modified.exact && created.exact && !isUnreferenced(modified) && !isUnreferenced(created)
  if (areKnown && modified.value - created.value < (version ?? 1) - 1) return undefined
  const reconciled = version === 1 && created.exact ? created : modified
  const newFloor = reconciled.exact ? Math.max(floor, reconciled.value) : floor
  const creation = version === 1 ? reconciled : created
  return {
    floor: newFloor,
    record: { value: record.value, version, created: creation, modified: reconciled },
  }
}

/** The record as first observed in a response. */
function firstSeen({ value, version, createRevision, modRevision }: KvEntry): KvRecord {
  const modified = modRevision === undefined ? UNKNOWN : known(modRevision)
  const created = createRevision === undefined ? UNKNOWN : known(createRevision)
  return { value, version, modified, created: version === 1 ? modified : created }
}

/** A revision about which nothing is known. */
const UNKNOWN: Revision = Object.freeze({ value: 0, exact: false, below: Infinity })

/** Reconciles a revision with the one in a response, if any. Returns undefined if they contradict each other. */
function reconcile(revision: Revision, reported: number | undefined): Revision | undefined {
  if (reported === undefined) return revision
  if (revision.exact) return revision.value === reported ? revision : undefined
  return reported > revision.value && reported < revision.below ? known(reported) : undefined
}

/** The state after the store's next change, at this revision if it is known. */
function change(
  { floor }: KvState,
  record: ((at: Revision) => KvRecord) | undefined,
  revision: number | undefined,
): KvState | undefined {
  if (revision !== undefined && revision <= floor) return undefined
  const at: Revision =
    revision === undefined ? { value: floor, exact: false, below: Infinity } : known(revision)
  return { floor: revision ?? floor + 1, record: record?.(at) }
}

function write(state: KvState, value: string, revision: number | undefined): KvState | undefined {
  const { record } = state
  if (record === ANYTHING) {
    const created = revision === undefined ? UNKNOWN : { ...UNKNOWN, below: revision + 1 }
    return change(state, (at) => ({ value, version: undefined, created, modified: at }), revision)
  }
  if (record === undefined) {
    return change(state, (at) => ({ value, version: 1, created: at, modified: at }), revision)
  }
  const version = record.version && record.version + 1
  const created = boundedBy(record, revision)
  return change(state, (at) => ({ value, version, created, modified: at }), revision)
}

/** Bounds a record's creation revision: each change between it and `revision` used up at least one revision. */
function boundedBy({ created, version }: KvRecord, revision: number | undefined): Revision {
  if (created.exact || revision === undefined) return created
  return { ...created, below: Math.min(created.below, revision - (version ?? 1) + 1) }
}

function known(revision: number): Revision {
  return { value: revision, exact: true, below: revision + 1 }
}

function compareAndSwap(
  state: KvState,
  expected: KvExpectation,
  value: string,
  output: KvOutput | undefined,
): KvState | undefined {
  if (output?.succeeded === false) {
    // If the key could be in any state, a response without an entry reveals nothing about it.
    if (state.record === ANYTHING && output.current === undefined) return advanceTo(state, output.revision)
    const seen = output.current === undefined ? state : observe(state, output.current)
    return seen && assumeCondition(seen, expected) !== seen ? advanceTo(seen, output.revision) : undefined
  }
  const held = assumeCondition(state, expected)
  return held && write(held, value, output?.revision)
}

/**
 * Returns the state in which the condition holds: the given state if it definitely holds, a state with a more precise
 * revision if it may hold, and undefined if it cannot hold.
 */
function assumeCondition(state: KvState, expected: KvExpectation): KvState | undefined {
  if ('absent' in expected) return observe(state, null)
  if (state.record === undefined) return undefined
  if (state.record === ANYTHING) return state
  if ('value' in expected) return state.record.value === expected.value ? state : undefined
  return observe(state, { value: state.record.value, modRevision: expected.modRevision })
}

/**
 * Checks the store's revisions across all keys, in one pass over the history. An operation must return at least the
 * revision of every operation that returned before it was called, and a write must return a higher one. Two writes
 * may share a revision only if they are part of the same request.
 *
 * If this holds and every key is linearizable on its own, so is the whole store: the revisions give the order.
 *
 * @returns at most one problem of each kind, because one bad revision contradicts many others
 */
function checkRevisions(history: readonly KvOperation[]): WholeProblem<KvInput, KvOutput>[] {
  const known = history.filter(({ output }) => output?.revision !== undefined)
  const backward = findRegression(known)
  const shared = findDuplicateRevision(known)
  return [...(backward ? [backward] : []), ...(shared ? [shared] : [])]
}

function findRegression(known: readonly KvOperation[]): WholeProblem<KvInput, KvOutput> | undefined {
  const byReturn = [...known].sort((a, b) => a.return - b.return)
  const byCall = [...known].sort((a, b) => a.call - b.call)
  let newest: KvOperation | undefined
  let returned = 0
  for (const later of byCall) {
    for (; returned < byReturn.length && byReturn[returned]!.return < later.call; returned++) {
      const earlier = byReturn[returned]!
      if (newest === undefined || revisionOf(earlier) > revisionOf(newest)) newest = earlier
    }
    if (newest === undefined) continue
    const atLeast = revisionOf(newest) + (isChange(later) ? 1 : 0)
    if (revisionOf(later) >= atLeast) continue
    return {
      operations: [newest, later],
      explanation:
        `${describeWithClient(newest)} returned revision ${revisionOf(newest)} before ${describeWithClient(later)} was called, ` +
        `but the latter returned revision ${revisionOf(later)}: expected at least ${atLeast}.`,
    }
  }
  return undefined
}

function findDuplicateRevision(known: readonly KvOperation[]): WholeProblem<KvInput, KvOutput> | undefined {
  const changes = new Map<number, KvOperation>()
  for (const operation of known) {
    if (!isChange(operation)) continue
    const other = changes.get(revisionOf(operation))
    changes.set(revisionOf(operation), operation)
    if (!other || isSameRequest(other, operation)) continue
    return {
      operations: [other, operation],
      explanation:
        `${describeWithClient(other)} and ${describeWithClient(operation)} both claim to have created revision ${revisionOf(operation)}: ` +
        'each change must have its own revision.',
    }
  }
  return undefined
}

function isSameRequest(a: KvOperation, b: KvOperation): boolean {
  return a.process === b.process && a.call === b.call && a.key !== b.key
}

function isChange({ input, output }: KvOperation): boolean {
  return input.op === 'put' || output?.succeeded === true || output?.deleted === true
}

function revisionOf({ output }: KvOperation): number {
  return output!.revision!
}

function describeWithClient({ key, process, input, output }: KvOperation): string {
  return `${JSON.stringify(key)}: ${describeKv(input, output)} (client ${process})`
}

type KvOperation = Operation<KvInput, KvOutput>

/** Stands in for all revisions that no operation refers to. */
const UNREFERENCED: Revision = Object.freeze({ value: -1, exact: true, below: 0 })

/**
 * Versions from this one up may be merged. Version 1 is special, because its revision is also the creation revision.
 */
const FIRST_MERGED_VERSION = 2

/**
 * Merges the states of a key that these operations cannot distinguish. Returns the operations, with a single
 * placeholder for all values that none of them refers to, and a function that does the same for a state's revisions
 * and versions.
 */
function focusKv(operations: readonly KvOperation[]): {
  readonly operations: readonly KvOperation[]
  readonly simplify: (state: KvState | undefined) => KvState | undefined
} {
  const seen = operations.flatMap(({ output }) => [output?.entry ?? [], output?.current ?? []].flat())
  const expected = operations.flatMap(({ input }) => (input.op === 'cas' ? [input.expected] : []))
  const values = new Set([...seen, ...expected].flatMap((each) => ('value' in each ? [each.value] : [])))
  const created = ascending(seen.map(({ createRevision }) => createRevision))
  const conditions = ascending(expected.map((each) => ('modRevision' in each ? each.modRevision : undefined)))
  const modified = ascending([...conditions, ...seen.map(({ modRevision }) => modRevision)])
  const either = ascending([...created, ...modified])
  // If a response has a creation revision but no version, the version is needed to check that the revision is
  // possible.
  const isVersionNeeded = seen.some((each) => each.createRevision !== undefined && each.version === undefined)
  const newest = Math.max(FIRST_MERGED_VERSION, ...seen.map(({ version = 0 }) => version + 1))
  const highest = isVersionNeeded ? Infinity : newest

  // If every response includes its entry's creation revision, none can show an entry with a different one.
  const isCreationReported = seen.every((each) => each.createRevision !== undefined)

  const simplifyRecord = (record: KvRecord): KvRecord => {
    const version = record.version && Math.min(record.version, highest)
    if (version === 1) {
      const at = merge(record.modified, either)
      return at === record.modified ? record : { ...record, created: at, modified: at }
    }
    const creation = merge(record.created, created)
    const isHidden = isCreationReported && isUnreferenced(creation)
    return {
      value: record.value,
      version: isHidden ? newest : version,
      created: creation,
      modified: merge(record.modified, isHidden ? conditions : modified),
    }
  }
  return {
    operations: mergeValues(operations, values),
    simplify: (state) =>
      state?.record === undefined || state.record === ANYTHING
        ? state
        : { ...state, record: simplifyRecord(state.record) },
  }
}

/** The distinct numbers, in ascending order. */
function ascending(values: readonly (number | undefined)[]): number[] {
  return [...new Set(values)].filter((value) => value !== undefined).sort((a, b) => a - b)
}

/** Merges a revision with those that the `referenced` ones (in ascending order) cannot distinguish from it. */
function merge(revision: Revision, referenced: readonly number[]): Revision {
  if (revision === UNREFERENCED) return revision
  const low = revision.exact ? revision.value - 1 : revision.value
  const first = referenced.find((value) => value > low)
  if (first === undefined || first >= revision.below) return UNREFERENCED
  if (revision.exact) return revision
  const last = referenced.findLast((value) => value < revision.below)!
  const below = last === referenced.at(-1) ? Infinity : last + 1
  return first - 1 === revision.value && below === revision.below
    ? revision
    : { value: first - 1, exact: false, below }
}

function isUnreferenced(revision: Revision): boolean {
  return revision === UNREFERENCED
}

function mergeValues(operations: readonly KvOperation[], referenced: ReadonlySet<string>): KvOperation[] {
  let unseen = 'unseen'
  while (referenced.has(unseen)) unseen += '+'
  return operations.map((operation) => {
    const { input } = operation
    if (input.op === 'get' || input.op === 'delete' || referenced.has(input.value)) return operation
    return { ...operation, input: { ...input, value: unseen } }
  })
}

/** Describes a key-value operation in a few words. Revisions are prefixed with `@`. */
function describeKv(input: KvInput, output: KvOutput | undefined): string {
  const unknownOutcome = output === undefined ? ' → ?' : ''
  const at = output?.revision === undefined ? '' : ` → @${output.revision}`
  switch (input.op) {
    case 'get':
      return `get${unknownOutcome || ` → ${formatEntry(output?.entry ?? null)}${storeRevision(output)}`}`
    case 'put':
      return `put ${formatValue(input.value)}${unknownOutcome || at}`
    case 'delete':
      return `delete${unknownOutcome || (output?.deleted === false ? ' → not found' : at)}`
    case 'cas': {
      const request = `cas ${formatExpected(input.expected)} to ${formatValue(input.value)}`
      if (output?.succeeded !== false) return `${request}${unknownOutcome || at}`
      return `${request} failed${output.current === undefined ? '' : `: ${formatEntry(output.current)}`}`
    }
  }
}

/** Describes the state of a key, completing the phrase "the key ...". */
function describeKvState({ record }: KvState): string {
  if (!record) return 'is absent'
  if (record === ANYTHING) return 'may hold anything'
  const { exact, value } = record.modified
  return `holds ${formatValue(record.value)}, last changed at revision ${exact ? value : `${value + 1} or later`}`
}

function storeRevision(output: KvOutput | undefined): string {
  const { revision, entry } = output ?? {}
  return revision === undefined || revision === entry?.modRevision ? '' : ` (store @${revision})`
}

function formatExpected(expected: KvExpectation): string {
  if ('absent' in expected) return 'absent'
  return 'value' in expected ? formatValue(expected.value) : `@${expected.modRevision}`
}

function formatEntry(entry: KvEntry | null): string {
  if (entry === null) return 'nothing'
  return formatValue(entry.value) + (entry.modRevision === undefined ? '' : ` @${entry.modRevision}`)
}

function formatValue(value: string): string {
  return JSON.stringify(value)
}
