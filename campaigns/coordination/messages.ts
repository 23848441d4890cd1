/** The time to live of all leases of the campaign, in milliseconds. */
export const TTL_MS = 3000

/** The number of locks. Each participant wants each of them all the time. */
export const LOCKS = 4

/** What a participant is told when it starts. */
export interface Part {
  readonly name: string
  readonly seed: number
  readonly endpoints: readonly string[]
  /** The folder with the recipes of the documentation as modules. */
  readonly recipes: string
}

/** News from a participant. Times are those of `now()`. */
export type News =
  /** It has a resource from now on. `tenure` is a number for `left`. */
  | {
      readonly type: 'has'
      readonly tenure: number
      readonly resource: string
      readonly token?: number | undefined
      readonly at: number
    }
  /** It begins to give the resource back, or has lost it. `taken`: it had still counted on it. */
  | { readonly type: 'left'; readonly tenure: number; readonly at: number; readonly taken: boolean }
  | { readonly type: 'done'; readonly job: string }
  /** It stood still. */
  | { readonly type: 'stalled'; readonly from: number; readonly until: number }
  /** It reads a register, or writes `value` to it. The answer is `Answer`. */
  | {
      readonly type: 'visit'
      readonly id: number
      readonly register: string
      readonly token: number
      readonly value?: number
      readonly at: number
    }

/** The answer to a visit: the value of the register; undefined if the token is too old. */
export interface Answer {
  readonly id: number
  readonly value: number | undefined
}
