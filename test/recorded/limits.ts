import { accessChange, accessTable, toAccessChange } from '../../src/wire/access/access-control.ts'
import { limitsResponse } from '../../src/wire/access/limits.ts'
import { archiveOrStandbyChange } from '../../src/wire/recovery/archive-and-standby.ts'
import { type Example, example } from './example.ts'
import { accessControl } from './access-control.ts'

const quota = { prefix: Buffer.from('a/'), maxBytes: 300, maxKeys: 2, mode: 'log', copied: true } as const
const rateLimit = { subject: 'web', requestsPerSecond: 3, bytesPerSecond: 400, mode: 'log' } as const

/** The formats of feature level `Limits`. */
export const LIMIT_EXAMPLES: readonly Example[] = [
  example('limits: the table', accessTable, {
    ...accessControl.table,
    limits: { quotas: [quota], rateLimits: [rateLimit] },
  }),
  example('limits: set a quota', accessChange, toAccessChange({ action: 'setQuota', quota })),
  example('limits: set a rate limit', accessChange, toAccessChange({ action: 'setRateLimit', rateLimit })),
  example('limits: copy quotas', archiveOrStandbyChange, { type: 'quotas', quotas: [quota] }),
  example('limits: the list', limitsResponse, {
    quotas: [{ quota, bytes: 5, keys: 1 }],
    rateLimits: [rateLimit],
  }),
]
