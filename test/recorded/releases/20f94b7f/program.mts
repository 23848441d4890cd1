import assert from 'node:assert/strict'
import {
  type AccessControl,
  type AccessControlChange,
  BalsaClient,
  type Entry,
  type ErrorReason,
  type LeaderTask,
  LockedError,
  LockLostError,
  type ReadFrom,
} from 'balsa'
import type { Change, Watch } from 'balsa'

const readFrom: ReadFrom = 'nearest'
const endpoints = [`http://${process.argv[2]!}`]
const client = new BalsaClient({ endpoints, name: 'sample', readFrom, timeoutMs: 30_000 })

// putMany, toArray and toString
await client.putMany(new Map([['p/a', '1']]))
await client.putMany({ 'p/b': '2' })
await client.putMany([])
const entries: Entry[] = await client.scan({ prefix: 'p/' }).toArray()
assert.deepEqual(entries.map(String), ['1', '2'])
assert.equal((await client.keys({ prefix: 'p/' }).toArray()).length, 2)

// touch, and lease ids that are not numbers
await client.put('session', 'open', { ttlMs: 600_000 })
const touched: Entry | undefined = await client.touch('session', { timeoutMs: 30_000 })
assert.match(`${touched?.lease}`, /^[1-9]\d{0,18}$/)
assert.equal(await client.touch('missing'), undefined)

// A lock for the duration of a task
const token: number = await client.lock('report', async (lock) => {
  await assert.rejects(client.lock('report', { waitMs: 0 }), LockedError)
  return lock.token
})
assert.ok(token > 0)
await assert.rejects(
  client.lock('report', (lock) => client.delete(lock.key)),
  LockLostError,
)

// An election loop
const stop = new AbortController()
let terms = 0
const task: LeaderTask = ({ signal }) => {
  terms++
  stop.abort()
  assert.ok(signal.aborted)
}
await client.lead('scheduler', task, { value: 'me', ttlMs: 60_000, signal: stop.signal })
assert.equal(terms, 1)

// Access control under its new names
const changes: AccessControlChange[] = [
  { action: 'addRole', role: 'web' },
  { action: 'addUser', user: 'certificate-only' },
  { action: 'addUser', user: 'root', password: 'secret' },
  { action: 'enable' },
]
for (const change of changes) await client.changeAccessControl(change, { signal: AbortSignal.timeout(30_000) })
const root = new BalsaClient({ endpoints, login: { user: 'root', password: 'secret' }, timeoutMs: 30_000 })
const { enabled, users }: AccessControl = await root.accessControl()
assert.deepEqual([enabled, users.map(({ name }) => name)], [true, ['certificate-only', 'root']])

export const reasons: ErrorReason[] = ['QUOTA_EXCEEDED', 'RATE_LIMITED']
await Promise.all([client.close(), root.close()])

export function fakeWatch(changes: Change[]): Pick<Watch, typeof Symbol.asyncIterator | 'byRevision'> {
  return {
    async *[Symbol.asyncIterator]() {
      yield* changes
    },
    async *byRevision() {
      yield changes
    },
  }
}
