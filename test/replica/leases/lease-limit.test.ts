import assert from 'node:assert/strict'
import { it } from 'node:test'
import { leaseLimitWarning } from '../../../src/replica/leases/lease-limit.ts'

it('warns once when the lease count nears its limit, and logs when it recovers', () => {
  const lines: string[] = []
  let count = 0
  const check = leaseLimitWarning({
    warn: () => void lines.push(`warn ${count}`),
    info: () => void lines.push(`info ${count}`),
  })
  for (count of [0, 399_999, 400_000, 399_000, 500_000, 300_000, 390_000]) check(count)
  assert.deepEqual(lines, ['warn 400000', 'info 300000'])
})
