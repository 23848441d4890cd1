import { type Codec, message, string, uint } from '../codec.ts'
import { accessChange } from '../access-control.ts'
import { commandOf, type CommandOf, NO_SESSION } from './header.ts'

/** A AccessChange. It needs no session, because a retry at worst returns an error. */
export const changeRightsRequest: Codec<CommandOf<'rights'>> = Object.freeze({
  encode: ({ operation }: CommandOf<'rights'>) => accessChange.encode(operation),
  decode: (bytes: Uint8Array) => commandOf(NO_SESSION, { type: 'rights', ...accessChange.decode(bytes) }),
})

/** An empty message. */
export const changeRightsResponse: Codec<object> = Object.freeze({
  encode: () => Buffer.alloc(0),
  decode: () => ({}),
})

/** The requested lifetime of a token; 0 for the node's default. */
export interface IssueTokenRequest {
  readonly ttlSeconds: number
}

/** A token that is valid until `expiresAtMs`, in Unix milliseconds. */
export interface IssueTokenResponse {
  readonly token: string
  readonly expiresAtMs: number
}

export const issueTokenRequest: Codec<IssueTokenRequest> = message<IssueTokenRequest>({
  ttlSeconds: [1, uint],
})

export const issueTokenResponse: Codec<IssueTokenResponse> = message<IssueTokenResponse>({
  token: [1, string],
  expiresAtMs: [2, uint],
})
