import { type Codec, message, string, uint } from '../encoding/codec.ts'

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
