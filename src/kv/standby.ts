import { type ErrorDetail, refusal, refusalFor } from '../wire/errors/error-detail.ts'
import type { ArchiveAndStandby } from '../wire/recovery/archive-and-standby.ts'
import { isTokenLease } from '../wire/access/token.ts'
import type { Operation, Step } from '../wire/types.ts'
import type { HeldLease } from './types.ts'

/** The refusal for a write to a standby, which is a cluster that follows another one. */
export function readOnlyRefusal(): ErrorDetail {
  const advice = 'write to its source, or run `balsa follow --promote`'
  return refusalFor('READ_ONLY', `this cluster is a read-only standby: ${advice}`)
}

/** Returns a refusal for reads while the keys are a mix of two revisions, and otherwise undefined. */
export function copyRefusal({ following }: ArchiveAndStandby): ErrorDetail | undefined {
  if (following?.copyingAfter === undefined) return undefined
  return refusal(
    'UNAVAILABLE',
    'this standby is still copying its source: see `balsa follow`',
    'STANDBY_COPYING',
  )
}

/**
 * Returns a refusal if a standby cannot apply an operation. A standby controls only its own users, their tokens and
 * its compaction.
 */
export function standbyRefusal(
  archiveAndStandby: ArchiveAndStandby,
  operation: Operation,
): ErrorDetail | undefined {
  if (archiveAndStandby.following === undefined) return undefined
  if (operation.type === 'rights' || operation.type === 'compact') return undefined
  if (operation.type === 'grantLease' && isTokenLease(operation.lease)) return undefined
  return isReadOnly(operation) ? copyRefusal(archiveAndStandby) : readOnlyRefusal()
}

function isReadOnly(step: Operation | Step): boolean {
  if (step.type !== 'transaction') return step.type === 'range'
  return step.then.every(isReadOnly) && step.otherwise.every(isReadOnly)
}

/** True if only the source can renew, revoke or expire this lease. */
export function belongsToSource({ following }: ArchiveAndStandby, lease: HeldLease | undefined): boolean {
  return following !== undefined && lease !== undefined && (lease.size > 0 || !isTokenLease(lease.id))
}
