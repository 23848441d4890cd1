import type { RevokeLeaseOperation } from '../../wire/commands/revoke-lease.ts'
import { invalid } from '../../wire/errors/error-detail.ts'
import { addLease } from './checksum.ts'
import type { CommandRules } from './rules.ts'

export const revokeLeaseRules: CommandRules<RevokeLeaseOperation, true> = {
  isLong: true,
  validate: ({ lease }) => (lease === 0n ? invalid('a lease id is required') : undefined),
  checksum: (sum, { lease }) => addLease(sum, lease),
  weight: ({ lease }, { leases }) => ({ deletions: leases.maxKeysOf(lease), responseBytes: 0 }),
  apply: ({ lease }, writes, revision) => writes.revoke(lease, revision),
}
