import { entriesOf } from '../../../src/backup/archive/reader/rebuild.ts'
import type { KeyEntry, StateMachine } from '../../../src/kv/types.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'

/** A key as stored in the model. */
export interface Key {
  readonly name: string
  readonly value: string
  /** The name, the value, the revisions, the version and the lease. */
  readonly text: string
  readonly modRevision: number
  readonly lease: bigint
}

/** The state that a restore must reproduce. */
export interface State {
  readonly revision: number
  readonly keys: readonly Key[]
  /** TTLs by lease ID. Undefined if the model does not know the leases at this revision. */
  readonly leases: ReadonlyMap<bigint, number> | undefined
  /** Users and roles, as text. */
  readonly rights: string
  /**
   * Set if a standby reached this state by a replay, which may have covered several revisions of the given history.
   */
  readonly replayed?: { readonly from: History; readonly prefix: string } | undefined
}

/**
 * The states that one cluster actually had, read from its live state machines after each entry. Archives, standbys
 * and restores are checked against it, and it shares no code with them.
 */
export class History {
  /** Oldest first. A revision has several states if leases or users changed. */
  readonly states: State[] = []
  /** The history that this one continues, up to a revision. */
  inherited: { readonly from: History; readonly upTo: number } | undefined

  get last(): State | undefined {
    return this.states.at(-1)
  }

  add(state: State): void {
    const { last } = this
    if (last?.revision !== state.revision || differenceOf(state, last) !== undefined) this.states.push(state)
  }

  /** The states at a revision, oldest first; none if the cluster never had that revision. */
  at(revision: number): State[] {
    const own = this.states.filter((state) => state.revision === revision)
    if (own.length > 0) return own
    if (this.inherited !== undefined && revision <= this.inherited.upTo)
      return this.inherited.from.at(revision)
    const next = this.states.findIndex((state) => state.revision > revision)
    const { from, prefix = '' } = this.states[next]?.replayed ?? {}
    const [passed] = from?.at(revision) ?? []
    if (passed === undefined) return []
    return [
      { revision, keys: within(passed.keys, prefix), leases: undefined, rights: this.states[next]!.rights },
    ]
  }

  /** True if the state's keys match this history's keys with the prefix at that revision. */
  has({ revision, keys }: State, prefix: string): boolean {
    const [own] = this.at(revision)
    return own !== undefined && keysText(within(own.keys, prefix)) === keysText(keys)
  }

  /** True if this history skipped the state's revision, but inherited or later had exactly its keys with the prefix. */
  hasSkipped(state: State, prefix: string): boolean {
    if (this.inherited === undefined || this.at(state.revision).length > 0) return false
    const later = this.states.map(({ revision }) => revision).filter((revision) => revision > state.revision)
    return [this.inherited.upTo, ...later].some((revision) => this.has({ ...state, revision }, prefix))
  }

  /**
   * Describes how a state differs from the states at a revision. Returns undefined if it matches one of them.
   *
   * @param mustBeLast accepts only the state right before the next revision
   */
  mismatch(state: State, revision: number, mustBeLast: boolean): string | undefined {
    const differences = this.at(revision).map((own) => differenceOf(state, own))
    if (differences.length === 0) return `the cluster never had revision ${revision}`
    return !mustBeLast && differences.includes(undefined) ? undefined : differences.at(-1)
  }
}

/**
 * Reads the current state.
 *
 * @param keys its keys, if already known
 */
export function stateOf(machine: StateMachine, keys?: readonly Key[]): State {
  const { enabled, users, roles } = machine.accessControl.table
  return {
    revision: machine.revision,
    keys: keys ?? [...entriesOf(machine, NO_BYTES)].flat().map(keyOf),
    leases: new Map(Array.from(machine.leases.all(), ({ id, ttlMs }) => [id, ttlMs])),
    rights: [
      enabled ? 'on' : 'off',
      ...users.map((user) => `${user.name}(${user.roles.join()})`),
      ...roles.map(
        ({ name, permissions }) => `${name}[${permissions.map(({ from }) => textOf(from)).join()}]`,
      ),
    ].join(' '),
  }
}

/** Reads the keys at an earlier revision. Returns undefined if it has been compacted. */
export function pastStateOf(machine: StateMachine, revision: number): State | undefined {
  const read = machine.readRange({ ...WHOLE_RANGE, from: NO_BYTES, to: undefined }, revision, 2 ** 20)
  let found
  while (found === undefined) found = read.advance(2 ** 20)
  if ('code' in found) return undefined
  return { revision, keys: [...found.entries].map(keyOf), leases: undefined, rights: 'unknown' }
}

/** Describes how a state differs from the expected one, ignoring the revision. */
export function differenceOf(found: State, expected: State): string | undefined {
  const parts = [
    ['keys', keysText(found.keys), keysText(expected.keys)],
    ['users and roles', found.rights, expected.rights],
    ['leases', expected.leases && leasesText(found), expected.leases && leasesText(expected)],
  ]
  const [what, actual, wanted] = parts.find(([, one, other]) => one !== other) ?? []
  return what && `its ${what} are {${actual}} instead of {${wanted}}`
}

/** The keys with a prefix. */
export function within(keys: readonly Key[], prefix: string): Key[] {
  return keys.filter(({ name }) => name.startsWith(prefix))
}

/** A string form for comparing lists of keys. */
export function keysText(keys: readonly Key[]): string {
  return keys.map(({ text }) => text).join(', ')
}

/** Decodes UTF-8. */
export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}

function leasesText({ leases }: State): string {
  return Array.from(leases ?? [], ([id, ttlMs]) => `${id}: ${ttlMs} ms`)
    .sort()
    .join(', ')
}

function keyOf({ key, value, createRevision, modRevision, version, lease }: KeyEntry): Key {
  const name = textOf(key)
  const text = `${name}=${textOf(value)} ${createRevision}-${modRevision} v${version} lease ${lease}`
  return { name, value: textOf(value), text, modRevision, lease }
}
