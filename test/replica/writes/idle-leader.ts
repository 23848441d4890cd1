import type { LeaderState } from '../../../src/replica/writes/batch-planner.ts'

export const IDLE: LeaderState = {
  sendableBytes: Infinity,
  isTransferring: false,
  isWritingLog: false,
  hasUnapplied: false,
  isApplierBehind: false,
  busyMs: undefined,
}
