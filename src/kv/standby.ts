import { type ErrorDetail, refusal, refusalFor } from '../wire/error-detail.ts'
import type { Mirroring } from '../wire/mirroring.ts'
import { isOfToken } from '../wire/token.ts'
import type { Operation, Step } from '../wire/types.ts'
import type { HeldLease } from './types.ts'

/** The refusal of a write by a standby: a cluster that follows another one. */
export function readOnly(): ErrorDetail {
  const advice = 'write to its source, or run `balsa follow --promote`'
  return refusalFor('READ_ONLY', `this cluster is a read-only standby: ${advice}`)
}

/** The refusal of a read while the keys are a mix of two revisions; undefined if they are not. */
export function copyRefusal({ following }: Mirroring): ErrorDetail | undefined {
  if (following?.copyingAfter === undefined) return undefined
  return refusal('UNAVAILABLE', 'this standby is still copying its source: see `balsa follow`')
}

/** The refusal of an operation by a standby, which has only its users, their tokens and its compaction to itself. */
export function standbyRefusal(mirroring: Mirroring, operation: Operation): ErrorDetail | undefined {
  if (mirroring.following === undefined) return undefined
  if (operation.type === 'rights' || operation.type === 'compact') return undefined
  if (operation.type === 'grantLease' && isOfToken(operation.lease)) return undefined
  return onlyReads(operation) ? copyRefusal(mirroring) : readOnly()
}

function onlyReads(step: Operation | Step): boolean {
  if (step.type !== 'transaction') return step.type === 'range'
  return step.then.every(onlyReads) && step.otherwise.every(onlyReads)
}

/** True if only the source can renew or end this lease. */
export function isOfSource({ following }: Mirroring, lease: HeldLease | undefined): boolean {
  return following !== undefined && lease !== undefined && (lease.size > 0 || !isOfToken(lease.id))
}
