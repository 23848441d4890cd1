// The data of the page "Raft", for the node and the browser. Times are milliseconds since 1970. Nothing here holds a key, a
// value or the name of a user.

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

/** One step of an election. */
export interface ElectionEvent {
  /** The term that the election is for. During a pre-vote, nobody has entered it yet. */
  readonly term: number
  readonly at: number
  /** A message, a new role, or the loss of the connection to the leader. */
  readonly type: 'preVote' | 'preVoteReply' | 'vote' | 'voteReply' | 'timeoutNow' | Role | 'leaderLost'
  /** The node that acts. */
  readonly node: string
  /** The receiver of the message, or the leader that is followed or lost. */
  readonly other?: string | undefined
  /** The answer in a reply. */
  readonly granted?: boolean | undefined
}

export interface Election {
  readonly term: number
  readonly winner?: string | undefined
  /** In the order of their times. */
  readonly events: readonly ElectionEvent[]
}

/** The stages through which an entry goes on each node. */
export const STAGES = Object.freeze(['appended', 'stored', 'committed', 'applied'] as const)
export type Stage = (typeof STAGES)[number]

/** The times at which an entry reached its stages. They are taken only while somebody watches. */
export type StageTimes = Partial<Record<Stage, number>>

/** The number of entries at the end of each log that are shown. */
export const SHOWN_ENTRIES = 12

export interface ShownEntry {
  readonly index: number
  readonly term: number
  /** A word such as `put` or `no-op`. Empty if the entry is no longer in memory. */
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
  /** Empty unless it leads. */
  readonly followers: readonly {
    readonly id: string
    readonly matchIndex: number
    readonly nextIndex: number
  }[]
}

export interface ShownNode {
  readonly id: string
  readonly voter: boolean
  /** Empty if it is not known. */
  readonly clientAddress: string
  /** A `silent` node is connected but sends no report: it hangs, or runs an older release. */
  readonly contact: 'up' | 'silent' | 'down'
  /** Unless the node is up, the last state that was seen, if any. */
  readonly state?: ServerState | undefined
}

export interface RaftPicture {
  /** The node that has gathered it. */
  readonly self: string
  readonly now: number
  readonly nodes: readonly ShownNode[]
  /** The newest first. */
  readonly elections: readonly Election[]
}

export interface RaftAnswer extends RaftPicture {
  /** True if the caller may stop and start nodes. */
  readonly mayControl: boolean
}

/** A leader that is told to `stop` hands over first. `crash` kills its process. */
export const NODE_ACTIONS = Object.freeze(['start', 'stop', 'crash'] as const)
export type NodeAction = (typeof NODE_ACTIONS)[number]

/** Starts or ends a node of a local cluster. Rejects with an error for the user. */
export type ControlNode = (id: string, action: NodeAction) => Promise<void>
