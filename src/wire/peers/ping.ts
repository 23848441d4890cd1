import { bool, list, message, type MessageType, optional, string, uint } from '../encoding/codec.ts'

/** A duration that varies, in whole milliseconds. */
export interface Estimate {
  /** It often takes at least this long, not counting the time in which a node was busy. */
  readonly lowMs: number
  /** It rarely takes longer, for whatever reason. */
  readonly highMs: number
}

export interface LinkEstimate extends Estimate {
  readonly peer: string
}

/** A voter's measurements. */
export interface SpeedReport {
  readonly sync: Estimate | undefined
  /** The round trips to the voters that it dials. */
  readonly links: readonly LinkEstimate[]
  /** True if the sender is the leader, and wants all links measured at the highest rate. */
  readonly isSurveying: boolean
}

/** A message on `Raft.Ping`, in either direction. */
export interface Ping {
  readonly from: string
  /** The total time that the sender's event loop has been busy, in milliseconds. */
  readonly busyMs: number
  /** Each report is sent only once. */
  readonly report: SpeedReport | undefined
}

const estimate = message<Estimate>({ lowMs: [1, uint], highMs: [2, uint] })

const link = message<LinkEstimate>({ lowMs: [1, uint], highMs: [2, uint], peer: [3, string] })

const report = message<SpeedReport>({
  sync: [1, optional(estimate)],
  links: [2, list(link, 'links')],
  isSurveying: [3, bool],
})

export const ping: MessageType<Ping> = message<Ping>({
  from: [1, string],
  busyMs: [2, uint],
  report: [3, optional(report)],
})
