import type { GrantLeaseOperation } from '../../wire/commands/grant-lease.ts'
import { invalid } from '../../wire/errors/error-detail.ts'
import { MAX_HOST_LENGTH } from '../../wire/keys/leases.ts'
import { addLease, addNumber } from './checksum.ts'
import type { CommandRules } from './rules.ts'

export const grantLeaseRules: CommandRules<GrantLeaseOperation> = {
  isLong: false,
  validate({ owner, ttlMs }) {
    if ((owner?.host.length ?? 0) > MAX_HOST_LENGTH)
      return invalid(`the host name of a lease's owner must have at most ${MAX_HOST_LENGTH} characters`)
    return ttlMs === 0 ? invalid('a lease requires a TTL') : undefined
  },
  checksum: (sum, { lease, ttlMs }) => addNumber(addLease(sum, lease), ttlMs),
  weight: () => undefined,
  apply: (operation, writes, revision, context) => writes.grant(operation, revision, context),
}
