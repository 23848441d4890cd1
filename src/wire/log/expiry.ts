import { type Codec, message, optional, uint } from '../encoding/codec.ts'
import { leaseIds } from '../keys/leases.ts'
import type { Expiry } from '../types.ts'

const renewed = message<NonNullable<Expiry['renewed']>>({ leases: [1, leaseIds], atMs: [2, uint] })

/** The data of a log entry of kind EXPIRY. */
const expiry: Codec<Expiry> = message<Expiry>({
  decidedAt: [1, uint],
  leases: [2, leaseIds],
  renewed: [3, optional(renewed)],
})

export const encodeExpiry = expiry.encode
export const decodeExpiry = expiry.decode
