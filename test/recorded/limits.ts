import { rightsChange, rightsTable, toRightsChange } from '../../src/wire/access-control.ts'
import { limitsResponse } from '../../src/wire/limits.ts'
import { mirroringChange } from '../../src/wire/mirroring.ts'
import { type Example, example } from './example.ts'
import { accessControl } from './rights.ts'

const quota = { prefix: Buffer.from('a/'), maxBytes: 300, maxKeys: 2, mode: 'log', copied: true } as const
const rateLimit = { subject: 'web', requestsPerSecond: 3, bytesPerSecond: 400, mode: 'log' } as const

/** The formats of feature level `Limits`. */
export const LIMIT_EXAMPLES: readonly Example[] = [
  example('limits: the table', rightsTable, {
    ...accessControl.table,
    limits: { quotas: [quota], rateLimits: [rateLimit] },
  }),
  example('limits: set a quota', rightsChange, toRightsChange({ action: 'setQuota', quota })),
  example('limits: set a rate limit', rightsChange, toRightsChange({ action: 'setRateLimit', rateLimit })),
  example('limits: copy quotas', mirroringChange, { type: 'quotas', quotas: [quota] }),
  example('limits: the list', limitsResponse, {
    quotas: [{ quota, bytes: 5, keys: 1 }],
    rateLimits: [rateLimit],
  }),
]
