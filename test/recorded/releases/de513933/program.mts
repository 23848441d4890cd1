import assert from 'node:assert/strict'
import { once } from 'node:events'
import { BalsaClient, type ErrorReason, type JobInfo, LockLostError } from 'balsa'

await using client = new BalsaClient({ endpoints: [process.argv[2]!], timeoutMs: 30_000 })

// A task within its limit
assert.equal(await client.lock('report', () => 'done', { maxHoldMs: 60_000 }), 'done')
await client.runOnce('jobs/quick', () => {}, { maxHoldMs: 60_000, rememberMs: 60_000 })
const jobs: JobInfo[] = await client.jobs('jobs/').toArray()
assert.deepEqual(jobs.map(({ state }) => state), ['done'])

// A task that hangs
const reason: ErrorReason = 'MAX_HOLD_EXCEEDED'
let aborted: Promise<unknown> | undefined
const hang = ({ signal }: { signal: AbortSignal }) => ((aborted = once(signal, 'abort')), new Promise<void>(() => {}))
await assert.rejects(
  client.lock('report', hang, { maxHoldMs: 100, ttlMs: 2000 }),
  (error) => error instanceof LockLostError && error.reason === reason,
)
await aborted
assert.equal(await client.lock('report', () => 'next'), 'next')

// Free inodes
const inodes: number | undefined = (await client.status()).nodes[0]?.disk?.freeInodes
assert.notEqual(inodes, 0)
