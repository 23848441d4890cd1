import { permissionsForRead } from '../../kv/access/permissions.ts'
import { invalid } from '../../wire/errors/error-detail.ts'
import { responseTooLarge, ResponseSize } from '../../wire/keys/reads.ts'
import type { PendingRead, LocalRead } from '../pending.ts'
import type { LeaseKeeper } from '../leases/lease-keeper.ts'
import type { LongReads } from './long-reads.ts'
import { stateReplaced, tooBusy } from '../refusals.ts'
import type { CurrentState } from '../state/current-state.ts'
import type { KeyEntry, StateMachine } from '../../kv/types.ts'
import { copyRefusal } from '../../kv/standby.ts'

const NO_REST = Object.freeze({ more: false, count: 0 })

export interface ReadExecutorDeps {
  readonly state: CurrentState
  readonly leases: Pick<LeaseKeeper, 'serveQuery'>
  /** The maximum size of a response to a multi-key read, in bytes. */
  readonly maxResponseBytes: number
}

/** True for a read that only renews leases. */
export function isRenewal({ leases, scan }: LocalRead): boolean {
  return leases?.renew === true && !leases.keys && scan === undefined
}

/** Authorizes a read and serves it from the current state. State machine errors propagate, and leave it without a response. */
export function executeRead(
  request: PendingRead,
  deps: ReadExecutorDeps,
  longReads: LongReads,
  isBusy: boolean,
): void {
  const { body, user } = request
  const { keys, range, leases, revision } = body
  const { state, maxResponseBytes } = deps
  const { machine } = state
  const { accessControl } = machine
  if (request.congested) return request.fail(tooBusy())
  if (isBusy && machine.isUnloaded) return request.fail(stateReplaced())
  const denied = accessControl.enabled ? accessControl.refusalOf(user, permissionsForRead(body)) : undefined
  if (denied !== undefined) return request.fail(denied)
  if (body.rights) {
    const rest = { ...NO_REST, rights: body.own ? accessControl.redactedFor(user) : accessControl.redacted }
    return request.succeed({ revision: machine.revision, entries: [], rest })
  }
  if (leases !== undefined && body.scan === undefined) return deps.leases.serveQuery(request, leases)
  const incomplete = copyRefusal(machine.archiveAndStandby)
  if (incomplete !== undefined) return request.fail(incomplete)
  if (body.times !== undefined) {
    const rest = { ...NO_REST, times: machine.readTimes(body.times) }
    return request.succeed({ revision: machine.revision, entries: [], rest })
  }
  if (body.scan !== undefined) return longReads.submit(body.scan(machine), request)
  if (range !== undefined) {
    const pageBytes = Math.min(body.pageBytes ?? Infinity, maxResponseBytes)
    return longReads.submit(machine.readRange(range, revision, pageBytes), request)
  }
  if (revision !== 0 || isBusy) {
    const at = revision || machine.revision
    return longReads.submit(machine.readAt(keys, at, maxResponseBytes), request, at)
  }
  const entries = currentEntries(machine, keys, maxResponseBytes)
  if (entries === undefined) request.fail(invalid(responseTooLarge(maxResponseBytes)))
  else request.succeed({ revision: machine.revision, entries })
}

/**
 * Returns the current entry for each key, in order, with undefined for keys that do not exist. State machine errors
 * propagate.
 *
 * @param maxBytes the maximum response size. It does not apply to a single key.
 * @returns undefined as soon as the response would exceed the limit. The remaining keys are not read.
 */
export function currentEntries(
  machine: StateMachine,
  keys: readonly Uint8Array[],
  maxBytes: number,
): readonly (KeyEntry | undefined)[] | undefined {
  if (keys.length === 1) return [machine.get(keys[0]!)]
  const size = new ResponseSize(machine.revision, maxBytes)
  const entries: (KeyEntry | undefined)[] = []
  for (const key of keys) {
    const entry = machine.get(key)
    if (!size.fits(entry)) return undefined
    entries.push(entry)
  }
  return entries
}
