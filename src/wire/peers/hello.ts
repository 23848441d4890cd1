import {
  bool,
  list,
  message,
  type MessageType,
  stringEnum,
  optional,
  ownBytes,
  string,
  uint,
  uint32,
  unlessZero,
} from '../encoding/codec.ts'

/** The consequences of a refusal for a node, beyond closing the stream. See Verdict in raft.proto. */
export type Verdict = (typeof VERDICTS)[number]

const VERDICTS = [
  'none',
  'olderCopy',
  'leftBehind',
  'withdrawn',
  'notMember',
  'retired',
  'otherLineage',
] as const

/** The first frame that each side sends on a peer stream. */
export interface Hello {
  readonly protocolMin: number
  readonly protocolMax: number
  /** A hash of the cluster's name and its initial members. */
  readonly clusterId: Uint8Array
  readonly from: string
  /** A random number, chosen when the sender's data directory was created. */
  readonly incarnation: number
  readonly to: string
  readonly features: readonly string[]
  /** The address that the sender advertises to clients. */
  readonly clientAddress: string
  /** The reason for refusing the stream. Empty if it is not refused. */
  readonly refusal: string
  /** The latest starts of the sender's data directory, ending with the current one. */
  readonly starts: readonly Start[]
  /** True if the sender knows a leader and is connected to a majority. */
  readonly inMajority: boolean
  readonly verdict: Verdict
  /** True if the sender has never participated in the cluster. */
  readonly isNew: boolean
  /** The address at which other nodes reach the sender. Empty if they must use their own settings. */
  readonly peerAddress: string
  /** The highest feature level that the sender supports. */
  readonly featureLevel: number
  /** The size of the sender's disk in bytes. Undefined if unknown or not reported. */
  readonly diskBytes?: number | undefined
  /** The sender's memory limit in bytes. Undefined if unknown or not reported. */
  readonly memoryBytes?: number | undefined
  /** The size of the sender's index in bytes. Undefined if it is empty or not reported. */
  readonly indexBytes?: number | undefined
  /** True if its data directory was created to join a running cluster. */
  readonly joined?: boolean | undefined
  /** The index of the newest committed configuration that it knows of, if that records its incarnation. */
  readonly recordedAt?: number | undefined
  /** Its `--leader-priority`. Undefined for the default, 1. */
  readonly leaderPriority?: number | undefined
  /** The members as the sender knows them. Undefined while the cluster has its initial ones. */
  readonly members?: KnownMembers | undefined
  /** The identity and ancestors in its state, as `Lineage.encoded`. */
  readonly lineage?: Uint8Array | undefined
  /** The configuration index at which a peer accepted its empty data directory. Undefined for the initial one. */
  readonly admittedAt?: number | undefined
  /** True if `featureLevel` is limited by `--max-feature-level`, and not by its release. */
  readonly holdsLevel?: boolean | undefined
  /** True if a restore created its data directory. */
  readonly restored?: boolean | undefined
  readonly clusterName?: string | undefined
}

/** The members with their peer addresses, where recorded. */
export interface KnownMembers {
  /** The index of the configuration that they are from. */
  readonly index: number
  readonly addresses: readonly MemberAddress[]
}

export interface MemberAddress {
  readonly id: string
  readonly peerAddress: string
}

/**
 * One start of a node, as recorded in its data directory. It reveals a duplicated directory (a copy, a snapshot of a
 * virtual machine, a restored disk): the next start of each duplicate has the same count but a different random number.
 */
export interface Start {
  /** 1 on the directory's first start, then incremented each time. */
  readonly count: number
  /** A random number from 1 to 2^52 − 1. */
  readonly random: number
  /** The latest log batch on disk when the node started or was last seen. */
  readonly logBatch: number
}

const start = message<Start>({ count: [1, uint], random: [2, uint], logBatch: [3, uint] })

const address = message<MemberAddress>({ id: [1, string], peerAddress: [2, string] })

const members = message<KnownMembers>({ index: [1, uint], addresses: [2, list(address, 'members')] })

export const hello: MessageType<Hello> = message<Hello>({
  protocolMin: [1, uint32],
  protocolMax: [2, uint32],
  clusterId: [3, ownBytes],
  from: [4, string],
  incarnation: [5, uint],
  to: [6, string],
  features: [7, list(string, 'features')],
  clientAddress: [8, string],
  refusal: [9, string],
  starts: [10, list(start, 'starts')],
  inMajority: [11, bool],
  verdict: [12, stringEnum(VERDICTS, () => 'none')],
  isNew: [13, bool],
  peerAddress: [14, string],
  featureLevel: [15, uint],
  members: [16, optional(members)],
  diskBytes: [17, unlessZero(uint)],
  memoryBytes: [18, unlessZero(uint)],
  joined: [19, optional(bool)],
  recordedAt: [20, unlessZero(uint)],
  leaderPriority: [21, optional(uint)],
  lineage: [22, optional(ownBytes)],
  admittedAt: [23, unlessZero(uint)],
  indexBytes: [24, unlessZero(uint)],
  holdsLevel: [25, unlessZero(bool)],
  restored: [26, unlessZero(bool)],
  clusterName: [27, optional(string)],
})

const firstFrame = message<{ readonly hello: Hello | undefined }>({ hello: [1, optional(hello)] })

/** Encodes the first frame of a peer stream. */
export function encodeHello(value: Hello): Uint8Array {
  return firstFrame.encode({ hello: value })
}
