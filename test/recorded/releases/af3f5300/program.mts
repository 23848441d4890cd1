import assert from 'node:assert/strict'
import type { EventEmitter } from 'node:events'
import {
  BalsaClient,
  type ChangesOptions,
  type CounterBounds,
  type ExtendedTransactionBody,
  type JobInfo,
  type Mirror,
  type MirrorEvents,
  OutOfBoundsError,
  type RevisionAtTime,
  TaskStoppedError,
  type TokenStatus,
  UnauthenticatedError,
} from 'balsa'

const endpoints = [process.argv[2]!]
const client = new BalsaClient({ endpoints, timeoutMs: 30_000 })

// Bounded counters, and conditions on numbers
const bounds: CounterBounds = { min: 0, max: 2 }
assert.equal(await client.increment('seats', 2, bounds), 2)
await assert.rejects(client.increment('seats', 1, bounds), OutOfBoundsError)
const body: ExtendedTransactionBody = { if: [{ key: 'seats', is: '>=', value: 2 }], then: [{ delete: 'seats' }] }
assert.equal((await client.transaction(body)).succeeded, true)

// Changes and their times
const { revision } = await client.put('config/color', 'red')
await client.put('config/color', 'green')
const interval: ChangesOptions = { fromRevision: revision + 1 }
const replaced: (string | undefined)[] = []
for await (const { previous } of client.changes({ prefix: 'config/' }, interval)) replaced.push(previous?.text())
assert.deepEqual(replaced, ['red'])
export const revisionAt = (time: Date): Promise<RevisionAtTime> => client.revisionAt(time)

// Jobs that are stopped, their details, and the keys that they leave
const stop = new AbortController()
await assert.rejects(
  client.runOnce('jobs/a', () => stop.abort(), { stopSignal: stop.signal }),
  TaskStoppedError,
)
assert.equal((await client.runOnce('jobs/a', ({ markFinished }) => markFinished(), { lock: 'all' })).ran, true)
const jobs: JobInfo[] = []
for await (const job of client.jobs('jobs/')) jobs.push(job)
assert.deepEqual(
  jobs.map(({ id, state, attempt }) => [id, state, attempt?.pid]),
  [['jobs/a', 'done', process.pid]],
)
assert.deepEqual(await client.keyTexts({ prefix: 'jobs/' }).toArray(), ['jobs/a.balsa-job', 'jobs/a/done'])
assert.deepEqual(await client.forgetJob('jobs/a'), { forgotten: true })

// Signed tokens
const login = { user: 'root', password: 'secret' }
await client.changeAccessControl({ action: 'addUser', ...login })
await client.changeAccessControl({ action: 'enable' })
const root = new BalsaClient({ endpoints, login, timeoutMs: 30_000 })
const { token } = await root.issueToken()
const holder = new BalsaClient({ endpoints, login: { token }, timeoutMs: 30_000 })
assert.equal((await holder.get('config/color'))?.text(), 'green')
const tokens: TokenStatus | undefined = (await root.accessControl({ tokens: true })).tokens
assert.equal(tokens?.keys[0]?.state, 'active')
await root.revokeToken(token)
await assert.rejects(holder.get('config/color'), UnauthenticatedError)

await Promise.all([client.close(), root.close(), holder.close()])

/** Stand-ins for the client's methods, as an application's tests would write them. */
export const double: Pick<BalsaClient, 'jobs' | 'changes'> = {
  async *jobs() {
    yield* jobs
  },
  async *changes() {},
}

type Reader = Pick<BalsaClient, 'jobs' | 'changes' | 'mirror'>
type MirrorMember = 'revision' | 'connected' | 'close' | typeof Symbol.dispose | typeof Symbol.asyncDispose
type MirrorDouble = EventEmitter<MirrorEvents> & Pick<Mirror, MirrorMember | keyof ReadonlyMap<string, unknown>>

export const withMirror = (mirror: MirrorDouble): Reader => ({
  async *jobs(prefix) {
    yield { ...jobs[0]!, id: prefix, state: 'done' }
  },
  changes: (range, options) => client.changes(range, options),
  mirror: async (_range, options) => (options?.wait ? Promise.reject(new Error('down')) : mirror),
})

export function stub(mirror: Mirror, items: AsyncIterable<JobInfo>): [ReturnType<Reader['mirror']>, ReturnType<Reader['jobs']>] {
  client.mirror = () => Promise.resolve(mirror)
  client.mirror = () => new Promise((resolve) => resolve(mirror))
  client.jobs = () => items
  return [Promise.resolve(mirror), items]
}

export function filtered(filter: (jobs: AsyncIterable<JobInfo>) => AsyncIterable<JobInfo>): AsyncIterable<JobInfo> {
  let listed = client.jobs('')
  listed = filter(listed)
  return listed
}

export class FilteringClient extends BalsaClient {
  override async *jobs(prefix: string): AsyncIterable<JobInfo> {
    for await (const job of super.jobs(prefix)) if (job.state === 'done') yield job
  }

  override mirror(...args: Parameters<Reader['mirror']>): Promise<Mirror> {
    return super.mirror(...args)
  }
}
