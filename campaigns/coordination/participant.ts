import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { BalsaClient, BalsaError, TimeoutError } from '../../src/index.ts'
import { Rng } from '../sim/engine/rng.ts'
import {
  type RegisterResponse,
  LOCKS,
  type ParticipantEvent,
  type ParticipantConfig,
  TTL_MS,
} from './messages.ts'
import { now } from './tenures.ts'

/**
 * A participant process. It concurrently contends for every lock, campaigns in the election and runs jobs, and may be
 * killed or paused at any time. It reports what it believes it holds, and exits on the first message.
 */

/**
 * How often to check for a stall, and the delay that counts as one. Leases reserve a tenth of their TTL for stalls.
 */
const STALL_CHECK_MS = 20
const STALL_MS = TTL_MS / 20

/** Shortens the recipe's leases, which would otherwise last ten seconds. */
class ShortLeaseClient extends BalsaClient {
  override lease(options: Parameters<BalsaClient['lease']>[0]): ReturnType<BalsaClient['lease']> {
    return super.lease({ ...options, ttlMs: TTL_MS })
  }
}

interface JobQueue {
  readonly work: (
    client: BalsaClient,
    doJob: (job: string, signal: AbortSignal) => Promise<void>,
    stop: AbortSignal,
  ) => Promise<void>
}

const { name, seed, endpoints, recipes } = JSON.parse(process.argv[2]!) as ParticipantConfig
const { work } = (await import(pathToFileURL(join(recipes, 'Job queue.ts')).href)) as JobQueue
const rng = Rng.of(seed, name)
const client = new ShortLeaseClient({ endpoints })
const stop = new AbortController()
const pendingAccesses = new Map<number, (value: number | undefined) => void>()
let lastId = 0

function report(event: ParticipantEvent): void {
  // The campaign may have exited already.
  if (process.connected) process.send!(event)
}

/** Reads or writes a register in the campaign process. Resolves to undefined if the token is refused. */
function accessRegister(register: string, token: number, value?: number): Promise<number | undefined> {
  const id = ++lastId
  report({ type: 'visit', id, register, token, at: now(), ...(value !== undefined && { value }) })
  return new Promise((resolve) => pendingAccesses.set(id, resolve))
}

/** Reports a resource as held until the returned function is called or the signal is aborted. */
function reportHeld(resource: string, signal: AbortSignal, token?: number): () => void {
  const tenure = ++lastId
  report({ type: 'has', tenure, resource, token, at: now() })
  const left = (taken: boolean): void => {
    signal.removeEventListener('abort', lost)
    report({ type: 'left', tenure, at: now(), taken })
  }
  // If the lease was not renewed in time, the client noticed the loss itself.
  const lost = (): void => left(!(signal.reason instanceof TimeoutError))
  signal.addEventListener('abort', lost)
  if (signal.aborted) lost()
  return () => {
    if (!signal.aborted) left(false)
  }
}

/** Sleeps, but returns early on shutdown. */
async function sleepUnlessStopped(ms: number): Promise<void> {
  await sleep(ms, undefined, { signal: stop.signal }).catch(() => {})
}

/** Repeats a task, even while the cluster is unavailable. */
async function repeat(what: () => Promise<void>): Promise<void> {
  while (!stop.signal.aborted) {
    try {
      await what()
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      await sleepUnlessStopped(100)
    }
  }
}

/** Increments a register under its lock. This is usually quick, but sometimes outlasts the lease's TTL. */
async function increment(register: string): Promise<void> {
  const lock = await client.lock(`locks/${register}`, { ttlMs: TTL_MS, signal: stop.signal })
  const left = reportHeld(register, lock.signal, lock.token)
  const value = await accessRegister(register, lock.token)
  await sleepUnlessStopped(rng.chance(0.05) ? rng.between(TTL_MS, 3 * TTL_MS) : rng.between(10, 200))
  if (value !== undefined && !lock.signal.aborted) await accessRegister(register, lock.token, value + 1)
  left()
  await lock.release()
}

/** Leads long enough to span several Raft leader changes. */
async function lead(): Promise<void> {
  const options = { value: name, ttlMs: TTL_MS, signal: stop.signal }
  const leadership = await client.elect('election', options)
  const left = reportHeld('election', leadership.signal, leadership.token)
  await sleepUnlessStopped(rng.exponential(2 * TTL_MS))
  left()
  await leadership.resign()
}

async function doJob(job: string, signal: AbortSignal): Promise<void> {
  const left = reportHeld(`job ${job}`, signal)
  await sleep(rng.between(50, 500))
  if (signal.aborted) return
  left()
  report({ type: 'done', job })
}

let lastCheck = now()
setInterval(() => {
  const from = lastCheck
  lastCheck = now()
  if (lastCheck - from > STALL_CHECK_MS + STALL_MS) report({ type: 'stalled', from, until: lastCheck })
}, STALL_CHECK_MS)

process.on('message', (answer: RegisterResponse | 'stop') => {
  if (answer === 'stop') return stop.abort()
  pendingAccesses.get(answer.id)!(answer.value)
  pendingAccesses.delete(answer.id)
})
process.on('disconnect', () => process.exit())

const locks = Array.from({ length: LOCKS }, (_, i) => `register ${i + 1}`)
await Promise.all([
  ...locks.map((register) => repeat(() => increment(register))),
  repeat(lead),
  repeat(() => work(client, doJob, stop.signal)),
])
await client.close()
process.disconnect!()
