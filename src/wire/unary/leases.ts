import { bool, type Codec, list, message, uint, unlessZero } from '../codec.ts'
import { leaseId, leaseQuery, leaseStatus, type LeasePage, type LeaseQuery } from '../leases.ts'
import { GRANT_LEASE, REVOKE_LEASE } from '../operations.ts'
import type { CommandResult } from '../types.ts'
import { commandRequest } from './header.ts'

export const grantLeaseRequest = commandRequest<'grantLease'>(GRANT_LEASE, 3)

export const grantLeaseResponse: Codec<Pick<CommandResult, 'lease'>> = message({
  lease: [1, leaseId],
})

export const revokeLeaseRequest = commandRequest<'revokeLease'>(REVOKE_LEASE, 2)

export const revokeLeaseResponse: Codec<Pick<CommandResult, 'revision' | 'succeeded'>> = message({
  revision: [1, uint],
  succeeded: [2, bool],
})

/** KeepLeaseAliveRequest and LeaseTimeToLiveRequest share their first fields with LeaseQuery. */
export const leasesRequest: Codec<LeaseQuery> = leaseQuery

/** The response to both requests. */
export const leasesResponse: Codec<LeasePage> = message({
  leases: [1, list(leaseStatus, 'leases')],
  more: [2, unlessZero(bool)],
})
