import { type Codec, message, uint } from '../encoding/codec.ts'

export const openSessionRequest: Codec<{ readonly ttlMs: number }> = message({ ttlMs: [1, uint] })
export const openSessionResponse: Codec<{ readonly session: number }> = message({ session: [1, uint] })
export const closeSessionRequest: Codec<{ readonly session: number }> = message({ session: [1, uint] })
export const closeSessionResponse: Codec<Readonly<Record<never, never>>> = message({})
