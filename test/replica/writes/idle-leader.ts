import { MIN_WINDOW_BYTES } from '../../../src/raft/send-window.ts'
import type { LeaderState } from '../../../src/replica/writes/batch-planner.ts'

export const IDLE: LeaderState = {
  sendableBytes: Infinity,
  windowSize: () => MIN_WINDOW_BYTES,
  isTransferring: false,
  isWritingLog: false,
  logWriteMs: 0,
  hasUnapplied: false,
  isApplierBehind: false,
  busyMs: undefined,
}
