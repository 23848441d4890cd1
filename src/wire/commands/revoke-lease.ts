import { type Codec, bool, message, uint } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leaseId } from '../keys/leases.ts'
import { type LeveledFields, leveled } from '../encoding/leveled.ts'
import type { CommandResult } from '../keys/results.ts'
import { commandRequest } from '../unary/header.ts'
import type { CommandDefinition } from './definition.ts'

/** Revokes a lease and deletes its keys. */
export interface RevokeLeaseOperation {
  readonly type: 'revokeLease'
  readonly lease: bigint
}

const REVOKE_LEASE: LeveledFields<RevokeLeaseOperation> = {
  type: 'revokeLease',
  lease: [1, leaseId, Level.First],
}

export const revokeLeaseRequest = commandRequest<RevokeLeaseOperation>(REVOKE_LEASE, 2)

export const revokeLeaseResponse: Codec<Pick<CommandResult, 'revision' | 'succeeded'>> = message({
  revision: [1, uint],
  succeeded: [2, bool],
})

export const revokeLeaseCommand: CommandDefinition<RevokeLeaseOperation, 'RevokeLease'> = {
  field: 11,
  level: Level.First,
  encoding: leveled<RevokeLeaseOperation>(REVOKE_LEASE),
  method: 'RevokeLease',
  request: revokeLeaseRequest,
  response: revokeLeaseResponse,
  hookName: 'revoke',
  adminOnly: false,
  isPlainPut: false,
  mayBeFast: () => false,
  requestBytes: () => 0,
  visit: ({ lease }, visitor) => visitor.revokeLease(lease),
}
