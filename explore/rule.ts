import type { NodeView } from '../src/raft/node.ts'
import type { Input, Output } from '../src/raft/boundary.ts'
import type { ServerState } from './server-state.ts'

/** A Raft rule that applied, and its section in the dissertation. */
export interface Rule {
  readonly section: string
  readonly text: string
}

/** One step of a server: its previous state, the input, the output, and its new state. */
export interface Step {
  readonly before: ServerState | undefined
  readonly input: Input
  readonly output: Output
  readonly after: NodeView
}

export function rule(section: string, text: string): Rule {
  return { section, text }
}
