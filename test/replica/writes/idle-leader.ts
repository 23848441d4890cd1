import type { LeaderState } from '../../../src/replica/writes/batch-planner.ts'

export const IDLE: LeaderState = {
  sendableBytes: Infinity,
  spareBytes: Infinity,
  isTransferring: false,
  isWritingLog: false,
  logWriteMs: 0,
  hasUnapplied: false,
  isApplierBehind: false,
  busyMs: undefined,
}
