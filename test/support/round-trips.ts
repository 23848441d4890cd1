import { readFileSync } from 'node:fs'
import type { BalsaClient } from '../../src/index.ts'
import { CALLS, ENDLESS_CALLS } from './client-calls.ts'
import { depsOf } from '../../src/client/client.ts'
import { timeOfDay } from '../../src/common/clock.ts'
import { DAY_MS } from '../../src/common/units.ts'

type Step = (client: BalsaClient) => Promise<unknown>

export interface Scenario {
  readonly prepare?: Step
  readonly call: Step
}

/** The counts in the manual, by the name of the scenario or command. */
export const DOCUMENTED = new Map(
  readFileSync(new URL('../../docs/round-trips.md', import.meta.url), 'utf8')
    .split('\n')
    .filter((line) => line.startsWith('| `'))
    .flatMap((line) => {
      const [, names, trips, rounds] = line.split('|').map((cell) => cell.replaceAll('`', '').trim())
      const counts = { trips: Number(trips), rounds: rounds ? Number(rounds) : undefined }
      return names!.split(', ').map((name) => [name, counts] as const)
    }),
)

const nothing = (): void => {}
const now = (client: BalsaClient): Date => new Date(timeOfDay(depsOf(client).runtime.clock))
const runJob: Step = (client) => client.runOnce('a', nothing, { rememberMs: DAY_MS })
const takePermit: Step = (client) => client.lock('a', { permits: 2, ttlMs: 600_000 })
const touch = (ttlMs: number): Scenario => ({
  prepare: (client) => client.put('a', '', { ttlMs }),
  call: (client) => client.touch('a'),
})

/** Every method, and the variants that take another path. Each needs an empty namespace. */
export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  ...Object.fromEntries(
    Object.entries(CALLS).map(([name, call]): [string, Scenario] => [
      name,
      { call: (client) => call(client, {}) },
    ]),
  ),
  changeAccessControl: { call: (client) => client.changeAccessControl({ action: 'addRole', role: 'a' }) },
  revisionAt: { call: (client) => client.revisionAt(now(client)) },
  'get at a time': { call: (client) => client.get('a', { at: now(client) }) },
  'get with times': {
    prepare: (client) => client.put('a', ''),
    call: (client) => client.get('a', { times: true }),
  },
  touch: touch(60_000),
  'touch with a TTL of five minutes or more': touch(300_000),
  'watch until a past event': {
    prepare: (client) => client.put('a', ''),
    call: async (client) => {
      using watch = client.watch({ key: 'a' }, { fromRevision: 2 })
      await watch[Symbol.asyncIterator]().next()
    },
  },
  changes: { prepare: (client) => client.put('a', ''), call: (client) => CALLS.changes(client, {}) },
  watchLeader: { call: (client) => ENDLESS_CALLS.watchLeader(client, {}) },
  'lead until its task starts': {
    call: (client) => new Promise((resolve, reject) => void client.lead('a', resolve).catch(reject)),
  },
  'lock with permits': { prepare: takePermit, call: takePermit },
  'lock without waiting': { call: (client) => client.lock('a', { waitMs: 0 }) },
  'lock and its release': { call: async (client) => (await client.lock('a')).release() },
  'lock with a task': { call: (client) => client.lock('a', nothing) },
  'runOnce with a named lock': {
    call: (client) => client.runOnce('a', nothing, { rememberMs: DAY_MS, lock: 'b' }),
  },
  'runOnce remembered forever': { call: (client) => client.runOnce('a', nothing, { rememberMs: Infinity }) },
  'runOnce of a finished job': { prepare: runJob, call: runJob },
  'runOnce of a failed job': {
    prepare: (client) =>
      client.runOnce('a', () => Promise.reject(new Error('failed')), { rememberMs: DAY_MS }).catch(nothing),
    call: runJob,
  },
  jobs: { prepare: runJob, call: (client) => CALLS.jobs(client, {}) },
  forgetJob: { prepare: runJob, call: (client) => client.forgetJob('a') },
}
