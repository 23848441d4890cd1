import {
  type Codec,
  type FieldType,
  message,
  optional,
  stringEnum,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { type LeaseOwner, leaseId, leaseOwner } from '../keys/leases.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import type { CommandResult } from '../keys/results.ts'
import { commandRequest } from '../unary/header.ts'
import type { CommandDefinition } from './definition.ts'

/** The purpose for which a lease may use the reserve. See coordination/reserve.ts. */
export type ReserveUse = 'lock' | 'job'

/**
 * The share of a reserve up to which each use is granted a lease. A job leaves a record behind, so jobs stop starting
 * while there is still room for locks, and for the records of the jobs that are running.
 */
export const RESERVE_SHARES: Readonly<Record<ReserveUse, number>> = Object.freeze({ job: 0.5, lock: 1 })

const reserveUse = unlessZero(stringEnum(['none', 'lock', 'job'], () => 'none')) as FieldType<
  ReserveUse | undefined
>

export interface GrantLeaseOperation {
  readonly type: 'grantLease'
  /** 0n: the store chooses an id. */
  readonly lease: bigint
  readonly ttlMs: number
  readonly owner?: LeaseOwner | undefined
  readonly reserve?: ReserveUse | undefined
}

const GRANT_LEASE: LeveledFields<GrantLeaseOperation> = {
  type: 'grantLease',
  lease: [1, leaseId, Level.First],
  ttlMs: [2, uint, Level.First],
  // Only for display, so a node that skips it does not diverge, and locks work during an upgrade.
  owner: [3, optional(leaseOwner), Level.First],
  reserve: [4, reserveUse, Level.First],
}

export const grantLeaseRequest = commandRequest<GrantLeaseOperation>(GRANT_LEASE, 3)

export const grantLeaseResponse: Codec<Pick<CommandResult, 'lease'>> = message({
  lease: [1, leaseId],
})

export const grantLeaseCommand: CommandDefinition<GrantLeaseOperation, 'GrantLease'> = {
  field: 10,
  level: Level.First,
  encoding: leveled<GrantLeaseOperation>(GRANT_LEASE),
  method: 'GrantLease',
  request: grantLeaseRequest,
  response: grantLeaseResponse,
  hookName: 'lease',
  adminOnly: false,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: () => 0,
  visit: (_, visitor) => visitor.grantLease(),
}
