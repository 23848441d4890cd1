// Takes a lock, and then runs the job with the given id unless it is done.
import { hostname } from 'node:os'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { connect, exit } from './cluster.mjs'

const TTL_MS = 15_000

const [id] = process.argv.slice(2)
if (id === undefined) fail('usage: job.mjs ID')
const kv = connect('Kv')
const locks = connect('Locks')
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

await withLease(async (lease) => {
  const lock = await locks('Lock', { name: 'examples/lock', lease }, Infinity)
  await work(`holding the lock with token ${lock.token}`)
  await locks('Unlock', { name: 'examples/lock', lease })
})

await withLease(async (lease) => {
  const job = await locks('StartJob', { id, lease, rememberForever: true }, Infinity)
  if (job.decision === 'JOB_DECISION_RUN') {
    await work(`running the job with token ${job.token}`)
    await locks('FinishJob', { handle: job.handle, succeeded: true })
  }
  console.log('the job is done')
})
exit()

async function work(description) {
  console.log(`${description}; press Enter to finish`)
  await lines.next()
}

/** Passes a lease to `use`, and revokes it afterward. Exits if it may be lost, because the work must stop. */
async function withLease(use) {
  const grantedAt = performance.now()
  const owner = { host: hostname(), pid: process.pid, sinceMs: Date.now() }
  const { lease } = await kv('GrantLease', { ttlMs: TTL_MS, owner })
  const finished = new AbortController()
  renew(lease, grantedAt, finished.signal).catch((error) => {
    if (!finished.signal.aborted) fail(`lost the lease: ${error.message}`)
  })
  try {
    await use(lease)
  } finally {
    finished.abort()
    await kv('RevokeLease', { lease })
  }
}

async function renew(lease, sentAt, signal) {
  for (;;) {
    await setTimeout(Math.max(0, sentAt + TTL_MS / 5 - performance.now()), undefined, { signal })
    // The TTL counts from when the last renewal was sent. A tenth is left for clock drift.
    const deadline = sentAt + 0.9 * TTL_MS
    sentAt = performance.now()
    const { leases } = await kv('KeepLeaseAlive', { leases: [lease] }, deadline - sentAt)
    if (leases[0].ttlMs === '0') throw new Error('it expired or was revoked')
  }
}

function fail(message) {
  console.error(message)
  process.exit(1)
}
