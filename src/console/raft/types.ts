// The data for the Raft page, shared by the node and the browser. Times are in milliseconds since the Unix epoch.
// Nothing here contains a key, a value or a user name.

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

/** One step of an election. */
export interface ElectionEvent {
  /** The term that the election is for. During a pre-vote, no node has entered it yet. */
  readonly term: number
  readonly at: number
  /** A message, a new role, or the loss of the connection to the leader. */
  readonly type: 'preVote' | 'preVoteReply' | 'vote' | 'voteReply' | 'timeoutNow' | Role | 'leaderLost'
  /** The acting node. */
  readonly node: string
  /** The recipient of the message, or the leader that is followed or lost. */
  readonly other?: string | undefined
  /** For a reply, whether the vote was granted. */
  readonly granted?: boolean | undefined
}

export interface Election {
  readonly term: number
  readonly winner?: string | undefined
  /** In chronological order. */
  readonly events: readonly ElectionEvent[]
}

/** The stages that an entry goes through on each node. */
export const STAGES = Object.freeze(['appended', 'stored', 'committed', 'applied'] as const)
export type Stage = (typeof STAGES)[number]

/** When an entry reached each stage. Recorded only while the page is open. */
export type StageTimes = Partial<Record<Stage, number>>

/** The number of entries shown from the end of each log. */
export const SHOWN_ENTRIES = 12

export interface ShownEntry {
  readonly index: number
  readonly term: number
  /** A label such as `put` or `no-op`. Empty if the entry is no longer in memory. */
  readonly kind: string
  readonly times: StageTimes
}

/** The state of one server, as in Figure 2 of the Raft paper. */
export interface ServerState {
  readonly role: Role
  readonly currentTerm: number
  readonly votedFor?: string | undefined
  readonly leader?: string | undefined
  /** The index of the last entry that has reached each stage. */
  readonly reached: Readonly<Record<Stage, number>>
  readonly entries: readonly ShownEntry[]
  /** Empty unless the node is the leader. */
  readonly followers: readonly {
    readonly id: string
    readonly matchIndex: number
    readonly nextIndex: number
  }[]
}

export interface ShownNode {
  readonly id: string
  readonly voter: boolean
  /** Empty if unknown. */
  readonly clientAddress: string
  /** A `silent` node is connected but sends no report: it is hung. */
  readonly contact: 'up' | 'silent' | 'down'
  /** If the node is not up, its last known state, if any. */
  readonly state?: ServerState | undefined
}

export interface RaftOverview {
  /** The node that collected the reports. */
  readonly self: string
  readonly now: number
  readonly nodes: readonly ShownNode[]
  /** Newest first. */
  readonly elections: readonly Election[]
}

export interface RaftResponse extends RaftOverview {
  /** True if the caller may stop and start nodes. */
  readonly mayControl: boolean
}

/** On `stop`, a leader transfers leadership first. `crash` kills the process. */
export const NODE_ACTIONS = Object.freeze(['start', 'stop', 'crash'] as const)
export type NodeAction = (typeof NODE_ACTIONS)[number]

/** Starts or stops a node of a local cluster. Rejects with a user-facing error. */
export type ControlNode = (id: string, action: NodeAction) => Promise<void>
