import { bool, type Codec, list, message, unlessZero } from '../encoding/codec.ts'
import { leaseQuery, leaseStatus, type LeasePage, type LeaseQuery } from '../keys/leases.ts'

/** KeepLeaseAliveRequest and LeaseTimeToLiveRequest share their first fields with LeaseQuery. */
export const leasesRequest: Codec<LeaseQuery> = leaseQuery

/** The response to both requests. */
export const leasesResponse: Codec<LeasePage> = message({
  leases: [1, list(leaseStatus, 'leases')],
  more: [2, unlessZero(bool)],
})
