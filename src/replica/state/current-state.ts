import type { StateMachine } from '../../kv/types.ts'

/**
 * Holds the current state machine. Installing a snapshot replaces it (§5), so read `machine` each time and do not
 * keep it across event loop turns.
 */
export interface CurrentState {
  readonly machine: StateMachine
}
