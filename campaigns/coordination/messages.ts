/** The TTL of every lease in the campaign. */
export const TTL_MS = 3000

/** The number of locks. Every participant contends for all of them continuously. */
export const LOCKS = 4

/** A participant's startup configuration. */
export interface ParticipantConfig {
  readonly name: string
  readonly seed: number
  readonly endpoints: readonly string[]
  /** The directory with the documentation's recipes as modules. */
  readonly recipes: string
}

/** An event from a participant. Times come from `now()`. */
export type ParticipantEvent =
  /** It acquired a resource. `tenure` is the id that `left` refers to. */
  | {
      readonly type: 'has'
      readonly tenure: number
      readonly resource: string
      readonly token?: number | undefined
      readonly at: number
    }
  /** It is releasing the resource, or has lost it. `taken` means that it still relied on it. */
  | { readonly type: 'left'; readonly tenure: number; readonly at: number; readonly taken: boolean }
  | { readonly type: 'done'; readonly job: string }
  /** It stalled. */
  | { readonly type: 'stalled'; readonly from: number; readonly until: number }
  /** It reads a register, or writes `value` to it. The response is a `RegisterResponse`. */
  | {
      readonly type: 'visit'
      readonly id: number
      readonly register: string
      readonly token: number
      readonly value?: number
      readonly at: number
    }

/** The response to a register access: the value, or undefined if the token is stale. */
export interface RegisterResponse {
  readonly id: number
  readonly value: number | undefined
}
