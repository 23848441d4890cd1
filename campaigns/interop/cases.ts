/** One thing that has to work between two implementations. */
export interface Case {
  readonly name: string
  /** Tries it with the server at `address`. Rejects if it does not work. */
  readonly run: (address: string) => Promise<void>
}

/** What the official clients send and ask for in streams, in bytes. */
export const REQUEST_SIZES: readonly number[] = Object.freeze([27_182, 8, 1828, 45_904])
export const RESPONSE_SIZES: readonly number[] = Object.freeze([31_415, 9, 2653, 58_979])

/** The same for a large unary call. */
export const LARGE_REQUEST = 271_828
export const LARGE_RESPONSE = 314_159

/** A message of an error that has to be escaped on its way. */
export const SPECIAL_MESSAGE = '\t\nspaces, 100 %, ü, ☺ and 😈\r\n'
