import { bool, type Codec, message, optional, string } from '../encoding/codec.ts'

/** Message LogLevelRequest of cluster.proto. */
export interface LogLevelRequest {
  readonly level: string
  readonly node: string
  readonly relay?: boolean | undefined
}

/** Message LogLevelResponse of cluster.proto. */
export interface LogLevelResponse {
  readonly level: string
  readonly previous: string
}

export const logLevelRequest: Codec<LogLevelRequest> = message<LogLevelRequest>({
  level: [1, string],
  node: [2, string],
  relay: [3, optional(bool)],
})

export const logLevelResponse: Codec<LogLevelResponse> = message<LogLevelResponse>({
  level: [1, string],
  previous: [2, string],
})
