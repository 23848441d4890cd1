import { textOf } from '../test/raft/support/entries.ts'
import type { FollowerView } from '../src/raft/node.ts'
import type { LogIndex, NodeId, Role, Term } from '../src/raft/types.ts'
import type { ModelServer } from '../test/raft/support/server.ts'

export interface EntryView {
  readonly index: LogIndex
  readonly term: Term
  readonly text: string
  /** The entry's progress, as far as this server knows. */
  readonly state: 'in memory' | 'on disk' | 'committed' | 'applied'
}

/** A server's state at one point in time. For a server that is down, the contents of its disk. */
export interface ServerState {
  readonly id: NodeId
  readonly role: Role | 'down'
  readonly term: Term
  readonly votedFor: NodeId | undefined
  readonly leader: NodeId | undefined
  readonly commitIndex: LogIndex | undefined
  readonly lastApplied: LogIndex | undefined
  readonly entries: readonly EntryView[]
  readonly values: readonly string[]
  /** A leader's view of its followers. */
  readonly followers: readonly FollowerView[]
}

/** Captures a server's current state. */
export function captureState(server: ModelServer): ServerState {
  return server.up ? captureRunning(server) : captureDisk(server)
}

function captureRunning(server: ModelServer): ServerState {
  const { view } = server
  const entries = server.log.slice(view.firstIndex - 1).map((entry) => {
    const { index, term } = entry
    return { index, term, text: textOf(entry), state: stateOf(index, view) }
  })
  return {
    id: server.id,
    role: view.role,
    term: view.term,
    votedFor: view.hardState.votedFor,
    leader: view.leader,
    commitIndex: view.commitIndex,
    lastApplied: view.lastApplied,
    entries,
    values: [...server.values].map(([key, value]) => `${key}=${value}`),
    followers: view.followers,
  }
}

function stateOf(index: LogIndex, view: ModelServer['view']): EntryView['state'] {
  if (index <= view.lastApplied) return 'applied'
  if (index <= view.commitIndex) return 'committed'
  return index <= view.persistedIndex ? 'on disk' : 'in memory'
}

function captureDisk({ id, disk }: ModelServer): ServerState {
  const { currentTerm: term, votedFor } = disk.hardState
  const entries = disk.entries.slice(disk.boundary.index).map((entry) => {
    return { index: entry.index, term: entry.term, text: textOf(entry), state: 'on disk' as const }
  })
  const volatileState = { leader: undefined, commitIndex: undefined, lastApplied: undefined, followers: [] }
  return { id, role: 'down', term, votedFor, entries, values: [], ...volatileState }
}
