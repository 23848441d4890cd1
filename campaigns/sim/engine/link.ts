/** The state of one direction between two hosts. Faults change it while the simulation runs. */
export class Link {
  /** The number of faults blocking the link. As with TCP, frames are buffered and arrive once it is unblocked. */
  blocked = 0
  /** Probabilities, applied only to frames whose receiver tolerates reordering. */
  loss = 0
  duplication = 0
  reordering = 0
  /** Extra latency per frame, in milliseconds: usually slightly more than this, occasionally much more. */
  slowMs = 0
  /** Constant extra latency, in milliseconds. */
  addedMs = 0
  /** The probability that TCP must retransmit a frame, which also holds up those behind it. */
  packetLoss = 0
  /** A frame's retransmissions are drawn when it is sent. Those after this time are not lost. */
  lossEndsAt = Infinity
  /** Picks Raft frames to lose. */
  loses: ((frame: Uint8Array) => boolean) | undefined
}

/** Receives the network's events. */
export interface NetworkWatcher {
  delivered(from: string, to: string, frame: Uint8Array, path: string): void
  lost(from: string, to: string, frame: Uint8Array): void
}
