import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Etcd3 } from 'etcd3'
import { usageOf } from '../processes.ts'
import { RANGE_KEYS } from '../workload.ts'
import { startBalsa } from '../clusters/balsa.ts'
import { BASELINE, type Contestant } from './contestants.ts'
import { startEtcd } from '../clusters/etcd.ts'
import { settle, unaryRun, type Op } from './unary-run.ts'
import type { Scoreboard } from './scoreboard.ts'
import { fill, type Cluster } from '../clusters/cluster.ts'
import { Target, type Role } from './target.ts'
import { FOOTPRINT_PARTS, type FootprintContext } from './footprint.ts'
import { ETCD_FLAGS } from '../large/data.ts'
import { TIMEOUT_MS } from '../large/steps.ts'
import { measureSerial, SERIAL_PUTS } from './serial.ts'

/** The parts of the duel, in the order in which they run. */
export const CALL_PARTS = Object.freeze(['cold', 'serial', 'warm', 'load', 'list'] as const)
export const DUEL_PARTS = Object.freeze([...CALL_PARTS, 'idle', 'memory', 'rebuild', 'restart'] as const)

/** One of {@link DUEL_PARTS}. */
export type DuelPart = (typeof DUEL_PARTS)[number]

/** What the duel measures, and for how long. Times are in seconds. */
export interface DuelOptions {
  readonly parts: readonly DuelPart[]
  readonly roles: readonly Role[]
  /** Limits the load part to some of `roles`. */
  readonly loadRoles?: readonly Role[]
  /** All contestants except etcd. */
  readonly contestants: readonly Contestant[]
  /** The minimum age of a cluster at its first cold call. */
  readonly wait: number
  /** The number of timed puts, and of timed gets, per quiet measurement. */
  readonly rounds: number
  /** The number of puts, and of gets, before the warm measurement. */
  readonly warmCalls: number
  /** The number of h2load runs per contestant and row. */
  readonly runs: number
  readonly seconds: number
  readonly warmUp: number
  readonly valueBytes: number
  /** See `FootprintContext`. */
  readonly scale: number
  readonly basePort: number
  readonly etcdBasePort: number
  readonly dir: string
}

interface Context extends DuelOptions {
  readonly scores: Scoreboard
  readonly signal: AbortSignal
  readonly log: (text: string) => void
}

const ROLE_LABELS = Object.freeze({ leader: 'at the leader', follower: 'at a follower' })
const IN_FLIGHT = 64
const CONNECTIONS = 8
const LOAD_KEYS = 100
/** The minimum number of keys for `unaryRun` to find a full range. */
const LIST_KEYS = 10_000
const LIST_BYTES = 500_000
/** Idle CPU is measured over this period at the end of the wait. */
const IDLE_MS = 10_000

/**
 * Measures etcd and builds of Balsa alternately through etcd's API, so that machine noise affects all of them
 * equally. Every contestant has one cluster per role, because calls to a follower would warm up the leader's code,
 * and vice versa.
 * @throws if a cluster fails or the signal is aborted; `scores` keeps the results so far
 */
export async function duel(
  options: DuelOptions,
  scores: Scoreboard,
  signal: AbortSignal,
  log: (text: string) => void,
): Promise<void> {
  const dir = await mkdtemp(join(options.dir, 'balsa-duel-'))
  const startedAt = performance.now()
  const progress = (text: string): void =>
    log(`[${Math.round((performance.now() - startedAt) / 1000)} s] ${text}`)
  const context: Context = { ...options, dir, scores, signal, log: progress }
  const systems: Cluster[] = []
  try {
    try {
      if (CALL_PARTS.some((part) => options.parts.includes(part)))
        await measure(context, await startAll(context, systems))
    } finally {
      await Promise.allSettled(systems.map(async (system) => system[Symbol.asyncDispose]()))
    }
    const labels = [BASELINE, ...options.contestants.map(({ label }) => label)]
    const start = (label: string, nodes: number) => startOwn(context, label, nodes)
    for (const [name, part] of Object.entries(FOOTPRINT_PARTS))
      if (options.parts.includes(name as DuelPart)) await part({ ...context, labels, start })
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

/** Rotates the items so that each round starts with a different one. */
export function rotated<T>(items: readonly T[], round: number): T[] {
  const first = round % items.length
  return [...items.slice(first), ...items.slice(0, first)]
}

async function startOwn(
  context: Context,
  label: string,
  nodes: number,
): ReturnType<FootprintContext['start']> {
  context.signal.throwIfAborted()
  const contestant = context.contestants.find((each) => each.label === label)
  const place = { nodes, dir: await mkdtemp(join(context.dir, 'own-')), timeoutMs: TIMEOUT_MS }
  const system = contestant
    ? await startBalsa({ ...contestant, ...place, basePort: context.basePort })
    : await startEtcd({ ...place, basePort: context.etcdBasePort, flags: ETCD_FLAGS })
  return {
    system,
    async [Symbol.asyncDispose]() {
      await system[Symbol.asyncDispose]()
      await rm(place.dir, { recursive: true, force: true })
    },
  }
}

/** Starts one cluster at a time, so that the starts can be timed. */
async function startAll(context: Context, systems: Cluster[]): Promise<Target[]> {
  const targets: Target[] = []
  for (const [round, role] of context.roles.entries()) {
    for (const contestant of rotated([undefined, ...context.contestants], round)) {
      context.signal.throwIfAborted()
      const label = contestant?.label ?? BASELINE
      context.log(`starting ${label} for calls ${ROLE_LABELS[role]}`)
      const dir = join(context.dir, `${systems.length}`)
      const start = performance.now()
      const system = contestant
        ? await startBalsa({ ...contestant, dir, basePort: context.basePort, api: 'etcd' })
        : await startEtcd({ dir, basePort: context.etcdBasePort })
      systems.push(system)
      context.scores.add('Start of three nodes, with the election (ms)', label, performance.now() - start)
      targets.push(await Target.of(label, role, system))
    }
  }
  return targets
}

async function measure(context: Context, all: readonly Target[]): Promise<void> {
  const { parts, roles, wait, warmCalls } = context
  const at = (role: Role): Target[] => all.filter((target) => target.role === role)
  if (parts.includes('cold')) {
    context.log(`waiting until the clusters are ${wait} s old`)
    await Promise.all(at(roles[0]!).map((target) => measureIdle(context, target)))
    for (const role of roles) {
      await sleepUntil(context, at(role).at(-1)!.startedAt + wait * 1000)
      await measureQuiet(context, at(role), `${ROLE_LABELS[role]}, ${wait} s after start`, 1)
    }
  }
  if (parts.includes('serial')) {
    context.log('puts back to back')
    await measureSerial(at('leader'), context.scores, context.signal)
    for (const target of at('leader')) await leaderChanged(context, target, 'during the puts back to back')
  }
  for (const role of parts.includes('warm') ? roles : []) {
    const isWarm = role === 'leader' && parts.includes('serial')
    const history = isWarm
      ? `${SERIAL_PUTS.toLocaleString('en-US')} puts`
      : `${warmCalls.toLocaleString('en-US')} calls`
    await measureQuiet(context, at(role), `${ROLE_LABELS[role]}, after ${history}`, isWarm ? 1 : warmCalls)
  }
  const loadRoles = roles.filter((role) => context.loadRoles?.includes(role) ?? true)
  for (const role of parts.includes('load') ? loadRoles : []) {
    for (const { system } of at(role)) await fill(system, LOAD_KEYS, context.valueBytes)
    for (const op of ['put', 'get'] as const) {
      const row = `${op === 'put' ? 'Puts' : 'Gets'} ${ROLE_LABELS[role]}, ${IN_FLIGHT} in flight (per second)`
      await measureLoad(context, at(role), row, op, IN_FLIGHT)
    }
  }
  if (parts.includes('list')) {
    const valueBytes = LIST_BYTES / RANGE_KEYS
    for (const { system } of at('follower')) await fill(system, LIST_KEYS, valueBytes)
    const row = "Leader's CPU per 500 KB list at a follower (µs)"
    await measureLoad({ ...context, valueBytes }, at('follower'), row, 'range', 1)
  }
}

/** Measures the resource usage of idle nodes, at the same cluster age for every contestant. */
async function measureIdle(context: Context, { label, system, startedAt }: Target): Promise<void> {
  const { scores, wait } = context
  const due = startedAt + wait * 1000
  await sleepUntil(context, due - IDLE_MS)
  const first = meanUsageOf(system)
  await sleepUntil(context, due)
  const last = meanUsageOf(system)
  if (last.at - first.at < 1000)
    return scores.warn(`${label}: no idle figures, because starting all clusters took longer than the wait`)
  const percent = ((last.cpuMs - first.cpuMs) / (last.at - first.at)) * 100
  scores.add(`CPU time per node, until ${wait} s after start (ms)`, label, last.cpuMs)
  scores.add(`Idle CPU per node, ${wait} s after start (% of a core)`, label, percent)
  scores.add(`Memory per node without mapped files, ${wait} s after start (MB)`, label, last.ownBytes / 1e6)
}

interface NodeUsage {
  readonly at: number
  readonly cpuMs: number
  readonly ownBytes: number
}

/** The values are NaN if /proc is unavailable. */
function meanUsageOf(system: Cluster): NodeUsage {
  const usages = system.nodes.map(({ pid }) => usageOf(pid))
  const mean = (values: number[]): number => values.reduce((sum, each) => sum + each) / values.length
  return {
    at: performance.now(),
    cpuMs: mean(usages.map((usage) => usage?.cpuMs ?? NaN)),
    ownBytes: mean(usages.map((usage) => (usage ? usage.rssBytes - usage.fileBytes : NaN))),
  }
}

/**
 * Times individual calls from a popular etcd client, each after a pause. First makes `untimed` calls of each kind.
 */
async function measureQuiet(
  context: Context,
  targets: readonly Target[],
  when: string,
  untimed: number,
): Promise<void> {
  const { rounds, scores, signal, log } = context
  const calls = {
    put: (client: Etcd3) => client.put('duel').value('VALUE').exec(),
    get: (client: Etcd3) => client.get('duel').string(),
  }
  const ops = ['put', 'get'] as const
  log(`quiet calls ${when}`)
  for (const target of targets) await leaderChanged(context, target, `before the quiet calls ${when}`)
  const callers = targets.map((target) => ({
    target,
    client: new Etcd3({ hosts: `http://${target.member.address}` }),
    times: { put: new Array<number>(), get: new Array<number>() },
  }))
  try {
    for (let call = 0; call < untimed; call++) {
      signal.throwIfAborted()
      for (const op of ops) await Promise.all(callers.map(({ client }) => calls[op](client)))
    }
    if (untimed > 1) await settle(targets.map(({ system }) => system))
    for (let round = 0; round < rounds; round++) {
      for (const op of ops) {
        for (const { client, times } of rotated(callers, round)) {
          // The pause is random so that the calls do not synchronize with heartbeats.
          await sleep(15 + Math.random() * 20, undefined, { signal })
          const start = performance.now()
          await calls[op](client)
          times[op].push(performance.now() - start)
        }
      }
    }
  } finally {
    for (const { client } of callers) client.close()
  }
  for (const { target, times } of callers) {
    const isValid = !(await leaderChanged(context, target, `during the quiet calls ${when}; discarded`))
    for (const op of ops) scores.add(`Quiet ${op} ${when} (ms)`, target.label, ...(isValid ? times[op] : []))
  }
}

/** Scores alternating h2load runs: the leader's CPU time per call for ranges, and throughput otherwise. */
async function measureLoad(
  context: Context,
  targets: readonly Target[],
  row: string,
  op: Op,
  inFlight: number,
): Promise<void> {
  const { runs, scores, signal, log } = context
  for (let round = 0; round < runs; round++) {
    for (const target of rotated(targets, round)) {
      signal.throwIfAborted()
      await leaderChanged(context, target, `before "${row}"`)
      const running = unaryRun(target.system, op, inFlight, {
        ...context,
        keys: op === 'range' ? LIST_KEYS : LOAD_KEYS,
        warmUp: round === 0 ? context.warmUp : 0,
        processes: 1,
        connections: Math.min(CONNECTIONS, inFlight),
        member: target.member,
      })
      // An election can also make the run fail, which should not abort the duel.
      await Promise.allSettled([running])
      signal.throwIfAborted()
      if (await leaderChanged(context, target, `during a run of "${row}"; discarded`))
        scores.add(row, target.label)
      else {
        const run = await running
        const score = op === 'range' ? (run.leaderCpuUs ?? NaN) : run.opsPerSecond
        scores.add(row, target.label, score)
        log(`${row}, run ${round + 1} of ${runs}: ${target.label} ${Math.round(score)}`)
      }
      await settle([target.system])
    }
  }
}

async function leaderChanged({ scores, log }: Context, target: Target, when: string): Promise<boolean> {
  if (!(await target.refresh())) return false
  const warning = `${target.label}: the leader changed ${when}`
  scores.warn(warning)
  log(warning)
  return true
}

function sleepUntil({ signal }: Context, time: number): Promise<void> {
  return sleep(Math.max(0, time - performance.now()), undefined, { signal })
}
