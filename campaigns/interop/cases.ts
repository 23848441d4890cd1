/** One behavior that must work between two implementations. */
export interface Case {
  readonly name: string
  /** Runs the case against the server at `address`. Rejects on failure. */
  readonly run: (address: string) => Promise<void>
}

/** The stream request and response sizes that the official clients use, in bytes. */
export const REQUEST_SIZES: readonly number[] = Object.freeze([27_182, 8, 1828, 45_904])
export const RESPONSE_SIZES: readonly number[] = Object.freeze([31_415, 9, 2653, 58_979])

/** The same for a large unary call. */
export const LARGE_REQUEST = 271_828
export const LARGE_RESPONSE = 314_159

/** An error message that must be escaped on the wire. */
export const SPECIAL_MESSAGE = '\t\nspaces, 100 %, ü, ☺ and 😈\r\n'
