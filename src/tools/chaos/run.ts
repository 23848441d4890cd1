import { randomBytes } from 'node:crypto'
import { BalsaClient } from '../../client/client.ts'
import { grpcConnector } from '../../client/network/grpc-connector.ts'
import { dialTls, type ImmediateLogin, type TlsOptions } from '../../client/access/credentials.ts'
import { type Clock, systemClock } from '../../common/clock.ts'
import { BalsaError, type ErrorCode } from '../../common/errors.ts'
import { Rng } from './rng.ts'
import { FaultsError } from './faults-error.ts'
import { Injector } from './injector.ts'
import { Meter } from './meter.ts'
import type { ChaosRecords, ChaosResult, ExpectationResult } from './result.ts'
import { describeStep, type Step, type Expectation } from './steps.ts'
import type { ChaosTarget } from './target.ts'
import { judge, type Problem } from './verdict.ts'
import { type NodeView, Watcher } from './watcher.ts'
import { pause, pollUntilOk } from './waiting.ts'
import { Workload } from './workload.ts'

const DEFAULT_CLIENTS = 4
const PAUSE_MS = 15
const OPERATION_TIMEOUT_MS = 4000
/** Timeouts for the initial leader election, and at the end for all nodes to come back and converge. */
const START_TIMEOUT_MS = 20_000
const RECOVERY_TIMEOUT_MS = 30_000
const CONVERGE_TIMEOUT_MS = 60_000
const READ_TIMEOUT_MS = 30_000
/** The workload continues this long after healing, so that the report shows the recovery. */
const COOLDOWN_MS = 1500
const POLL_MS = 25
const KEYS_PER_READ = 500

export interface ChaosOptions {
  readonly target: ChaosTarget
  readonly name: string
  readonly steps: readonly Step[]
  /** Seeds the clients' operations. */
  readonly seed: number
  /** If true, a step that cannot be executed is reported as a problem. Random schedules just skip it. */
  readonly strict: boolean
  readonly clients?: number
  /** Sends most of the workload's puts as fast writes. The nodes must have them enabled. */
  readonly fast?: boolean
  /** The certificates for connections to the nodes. Default: no TLS. */
  readonly tls?: TlsOptions | undefined
  /** A user with read and write permission on `chaos/`, if the cluster requires authentication. */
  readonly login?: ImmediateLogin | undefined
  /** Stops the schedule early. The cluster is still healed and verified. */
  readonly signal?: AbortSignal
  readonly onEvent?: (event: ChaosEvent) => void
}

/** A progress event emitted during the run. */
export interface ChaosEvent {
  readonly atMs: number
  readonly kind: 'step' | 'skipped' | 'met' | 'not-met' | 'phase'
  readonly text: string
}

/** The current state of a run. */
export interface Snapshot {
  readonly atMs: number
  readonly nodes: readonly NodeView[]
  readonly leader: string | undefined
  readonly operations: Readonly<Record<'ok' | 'failed' | 'unknown', number>>
  /** Number of successful operations in the last full second. */
  readonly perSecond: number
  readonly faults: readonly string[]
}

/**
 * Runs a workload against a cluster, executes the steps, removes all faults and then verifies the outcome. It checks
 * that the history is linearizable, that every acknowledged write exists and was applied once, that all nodes have
 * the same state, that no term had two leaders, that no node exited unexpectedly, and that all expectations were met.
 */
export class ChaosRun {
  readonly #options: ChaosOptions
  readonly #clock: Clock
  readonly #startedAt: number
  /** The start as a Unix time in milliseconds, for comparing with log timestamps. */
  readonly #startedAtUnixMs = Date.now()
  readonly #meter: Meter
  readonly #watcher: Watcher
  readonly #injector: Injector
  readonly #problems: Problem[] = []
  readonly #expectations: ExpectationResult[] = []
  #skipped = 0

  /** Starts polling the nodes. Call `run` once afterward. */
  constructor(options: ChaosOptions) {
    this.#options = options
    const { target, tls } = options
    const connector = grpcConnector(tls && dialTls(tls))
    const clock = systemClock({ keepAlive: true })
    this.#clock = clock
    this.#startedAt = clock.now()
    this.#meter = new Meter(clock)
    this.#watcher = new Watcher({ endpoints: target.endpoints, connector, clock })
    this.#injector = new Injector(target, this.#watcher, clock)
  }

  snapshot(): Snapshot {
    return {
      atMs: this.#now(),
      nodes: this.#watcher.views,
      leader: this.#watcher.leader()?.id,
      operations: this.#meter.totals,
      perSecond: this.#meter.seconds().at(-1)?.ok ?? 0,
      faults: this.#injector.activeFaults,
    }
  }

  /**
   * @throws FaultsError if the cluster has no leader at the start, if fast writes are requested but not enabled, or
   *   if the target does not allow faults
   */
  async run(): Promise<ChaosRecords> {
    const { target, seed, tls, login, clients: count = DEFAULT_CLIENTS, fast = false } = this.#options
    const endpoints = [...target.endpoints.values()]
    const newClient = () =>
      new BalsaClient({ endpoints, timeoutMs: OPERATION_TIMEOUT_MS, tls, login, name: 'balsa chaos' })
    const clients = Array.from({ length: count }, newClient)
    const controlClient = newClient()
    try {
      this.#emit('phase', 'waiting for a leader')
      const noLeader = await pollUntilOk(this.#clock, START_TIMEOUT_MS, () =>
        this.#watcher.leader() ? undefined : 'none',
      )
      if (noLeader)
        throw new FaultsError('the cluster has no leader: it must be healthy before faults are injected')
      this.#meter.resetGap()
      const prefix = `chaos/${randomBytes(6).toString('hex')}`
      if (fast) await assertFastWritesEnabled(controlClient, `${prefix}/fast`)
      const workload = new Workload({
        clients,
        prefix,
        fast,
        rng: new Rng(seed),
        pauseMs: PAUSE_MS,
        clock: this.#clock,
        meter: this.#meter,
      })
      try {
        await this.#runSteps(workload, controlClient, `${prefix}/probe`)
      } finally {
        await this.#heal()
      }
      const healedMs = this.#now()
      await pause(this.#clock, COOLDOWN_MS)
      await workload.stop()
      // Capture the gaps now, because there is no load from here on.
      const gaps = this.#meter.gaps()
      return await this.#verify(workload, controlClient, { healedMs, gaps })
    } finally {
      await Promise.all([
        this.#watcher.stop(),
        controlClient.close(),
        ...clients.map((client) => client.close()),
      ])
    }
  }

  async #runSteps(workload: Workload, client: BalsaClient, key: string): Promise<void> {
    const { steps, strict, signal } = this.#options
    const [injector, watcher, meter, clock] = [this.#injector, this.#watcher, this.#meter, this.#clock]
    const expectations = new ExpectationChecker({ injector, watcher, workload, meter, client, key, clock })
    for (const step of steps) {
      if (signal?.aborted) return this.#emit('phase', 'schedule interrupted')
      const text = describeStep(step, (name) => injector.remembered(name)?.node ?? name)
      if ('waitMs' in step) await pause(this.#clock, step.waitMs, signal)
      else if ('expect' in step) {
        const atMs = this.#now()
        const wrong = await expectations.check(step)
        this.#expectations.push({ text, atMs, tookMs: this.#now() - atMs, wrong })
        this.#emit(wrong === undefined ? 'met' : 'not-met', wrong === undefined ? text : `${text}: ${wrong}`)
        if (wrong !== undefined)
          this.#problems.push({ kind: 'expectation', text: `expected: ${text}; found: ${wrong}` })
      } else {
        try {
          this.#emit('step', text)
          await injector.run(step)
        } catch (error) {
          if (!(error instanceof FaultsError)) throw error
          this.#emit('skipped', `${text}: ${error.message}`)
          this.#skipped++
          if (strict) this.#problems.push({ kind: 'step', text: `could not ${text}: ${error.message}` })
        }
      }
    }
  }

  /** Removes all faults, checks whether any node exited unexpectedly, and then starts all nodes. */
  async #heal(): Promise<void> {
    this.#emit('phase', 'healing: restoring links, resuming paused nodes, restarting stopped ones')
    const { target } = this.#options
    await this.#injector.run({ do: 'heal' })
    await this.#injector.run({ do: 'resume', node: 'all' })
    const unreachableNodes = () =>
      this.#injector.expectedAlive.filter((id) => this.#watcher.view(id).role === 'unreachable').join(', ') ||
      undefined
    const died = await pollUntilOk(this.#clock, RECOVERY_TIMEOUT_MS, unreachableNodes)
    if (died !== undefined) {
      this.#problems.push({
        kind: 'died',
        text: `${died} is unreachable but was not killed or stopped: check its log`,
      })
    }
    await this.#injector.run({ do: 'start', node: 'all' })
    // Also start nodes that are down for an unknown reason.
    await Promise.all(target.nodes.map((id) => target.start(id)))
  }

  async #verify(
    workload: Workload,
    client: BalsaClient,
    times: Pick<ChaosResult, 'healedMs' | 'gaps'>,
  ): Promise<ChaosRecords> {
    const { target, name, seed } = this.#options
    this.#emit('phase', 'waiting for all nodes to converge')
    const settled = () =>
      this.#watcher.leader() === undefined ? 'no leader' : checkAgreement(this.#watcher.views, target.nodes)
    const unsettled = await pollUntilOk(this.#clock, CONVERGE_TIMEOUT_MS, settled)
    if (unsettled !== undefined) this.#problems.push({ kind: 'not-settled', text: unsettled })
    const durationMs = this.#now()
    const seconds = this.#meter.seconds()
    const replicas = this.#watcher.views.filter(({ role }) => role !== 'unreachable')
    this.#emit('phase', 'verifying acknowledged writes and checking the history')
    const { unique, history, errors } = workload
    const versions = await this.#readVersions(client, [
      ...unique.acknowledged,
      ...unique.unknown,
      ...unique.failed,
    ])
    const leaders = await this.#collectLeaders()
    const judged = judge({
      history: history.events,
      // If the read failed, there is nothing to compare. The failure has already been reported as a problem.
      unique: versions === undefined ? { acknowledged: [], unknown: [], failed: [] } : unique,
      versions: versions ?? new Map(),
      leaders: leaders.all,
      replicas,
    })
    const problems = [...this.#problems, ...judged.problems]
    const { ok, failed, unknown } = this.#meter.totals
    const { verdict, operations, keys, steps } = judged.check ?? {
      verdict: 'none',
      operations: 0,
      keys: 0,
      steps: 0,
    }
    const result: ChaosResult = {
      verdict: problems.length === 0 ? 'ok' : 'violation',
      problems,
      name,
      seed,
      nodes: target.nodes,
      durationMs,
      ...times,
      operations: { ok, failed, unknown, errors: Object.fromEntries(errors) },
      unique: {
        acknowledged: unique.acknowledged.length,
        unknown: unique.unknown.length,
        failed: unique.failed.length,
      },
      checked: { verdict, operations, keys, steps },
      terms: leaders.all.size,
      loggedTerms: leaders.logged,
      stateHash: unsettled === undefined ? (replicas[0]?.stateHash ?? null) : null,
      faults: this.#injector.spans(),
      roles: this.#watcher.spans(),
      seconds,
      expectations: this.#expectations,
      skipped: this.#skipped,
    }
    return { result, historyText: history.toText(), check: judged.check }
  }

  /** The leaders of each term, from status polls (which can miss short terms) and from the logs (which cannot). */
  async #collectLeaders(): Promise<{ all: Map<number, ReadonlySet<string>>; logged: number }> {
    const { target } = this.#options
    const all = new Map(this.#watcher.leaders)
    const logged = new Set<number>()
    for (const id of target.nodes) {
      for (const term of loggedTerms(await this.#readLog(id), this.#startedAtUnixMs)) {
        logged.add(term)
        all.set(term, new Set(all.get(term)).add(id))
      }
    }
    return { all, logged: logged.size }
  }

  /** Returns an empty string if the log cannot be read, which does not count as a problem. */
  async #readLog(id: string): Promise<string> {
    try {
      return await this.#options.target.log(id, this.#startedAtUnixMs)
    } catch (error) {
      if (!(error instanceof FaultsError)) throw error
      this.#emit('phase', `${error.message}; using only its status to track its terms`)
      return ''
    }
  }

  /** Reads the current versions of keys. If that fails, reports a problem and returns undefined. */
  async #readVersions(
    client: BalsaClient,
    keys: readonly string[],
  ): Promise<Map<string, number> | undefined> {
    const versions = new Map<string, number>()
    try {
      for (let from = 0; from < keys.length; from += KEYS_PER_READ) {
        const batch = keys.slice(from, from + KEYS_PER_READ)
        const entries = await client.getMany(batch, { timeoutMs: READ_TIMEOUT_MS })
        for (const [index, entry] of entries.entries()) if (entry) versions.set(batch[index]!, entry.version)
      }
      return versions
    } catch (error) {
      this.#problems.push({
        kind: 'not-settled',
        text: `cannot read back the written keys: ${String(error)}`,
      })
      return undefined
    }
  }

  #emit(kind: ChaosEvent['kind'], text: string): void {
    this.#options.onEvent?.({ atMs: this.#now(), kind, text })
  }

  #now(): number {
    return this.#clock.now() - this.#startedAt
  }
}

/** Throws a FaultsError if the leader handles a fast write as a regular one. */
async function assertFastWritesEnabled(client: BalsaClient, key: string): Promise<void> {
  await client.put(key, '', { fast: true })
  const { nodes } = await client.status()
  if (!nodes.some(({ fastWrites }) => fastWrites !== null && fastWrites.held > 0))
    throw new FaultsError('fast writes are not enabled: start all nodes with --write-mode nilext')
}

/** Error codes that mean the cluster is unavailable, as opposed to a mistake by the caller. */
const UNAVAILABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'UNAVAILABLE',
  'NOT_LEADER',
  'TIMEOUT',
  'OUTCOME_UNKNOWN',
  'RESOURCE_EXHAUSTED',
])

interface ExpectationCheckerDeps {
  readonly injector: Injector
  readonly watcher: Watcher
  readonly workload: Workload
  readonly meter: Meter
  /** A dedicated client, because the workload's clients are busy. */
  readonly client: BalsaClient
  /** A key that only the expectations use. */
  readonly key: string
  readonly clock: Clock
}

/** Checks the expectations of a scenario against the cluster. */
class ExpectationChecker {
  readonly #deps: ExpectationCheckerDeps
  #failuresBefore = 0
  #nextValue = 0

  constructor(deps: ExpectationCheckerDeps) {
    this.#deps = deps
  }

  /** Resolves to undefined if the expectation is met, or else to a description of what was observed. */
  async check(step: Expectation): Promise<string | undefined> {
    const { clock, injector, meter, watcher, workload } = this.#deps
    switch (step.expect) {
      case 'service':
        return this.#checkService(step.withinMs)
      case 'no-service':
        return this.#checkNoService(step.forMs)
      case 'leader':
        return pollUntilOk(clock, step.withinMs, () => this.#checkLeader(step))
      case 'role': {
        const [id = ''] = await injector.nodesOf(step.node)
        return pollUntilOk(clock, step.withinMs, () => {
          const { role } = watcher.view(id)
          return role === step.role ? undefined : `${id} is ${role}`
        })
      }
      case 'agreement':
        // Pause the writes, or two nodes would never be observed at the same entry.
        return workload.rest(() =>
          pollUntilOk(clock, step.withinMs, () => checkAgreement(watcher.views, injector.running)),
        )
      case 'no-failures': {
        const { failed, unknown } = meter.totals
        const now = failed + unknown
        const since = now - this.#failuresBefore
        this.#failuresBefore = now
        return since === 0 ? undefined : `${since} failed`
      }
    }
  }

  async #checkService(withinMs: number): Promise<string | undefined> {
    const { client, key, clock } = this.#deps
    const deadline = clock.now() + withinMs
    const value = `${this.#nextValue++}`
    for (let lastError = 'no response'; ;) {
      const timeoutMs = Math.ceil(deadline - clock.now())
      if (timeoutMs < 1) return lastError
      try {
        await client.put(key, value, { timeoutMs })
        const left = Math.max(1, Math.ceil(deadline - clock.now()))
        const entry = await client.get(key, { timeoutMs: left })
        return entry?.text() === value ? undefined : `wrote ${value} but read ${entry?.text() ?? 'nothing'}`
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        lastError = `${error.code}: ${error.message}`
        await pause(clock, POLL_MS)
      }
    }
  }

  async #checkNoService(forMs: number): Promise<string | undefined> {
    const { client, key } = this.#deps
    const options = { timeoutMs: forMs }
    const found = await Promise.all([
      expectUnavailable('a put', client.put(key, `${this.#nextValue++}`, options)),
      expectUnavailable('a get', client.get(key, options)),
    ])
    return found.find((text) => text !== undefined)
  }

  #checkLeader(step: Expectation & { expect: 'leader' }): string | undefined {
    const { injector, watcher } = this.#deps
    const leader = watcher.leader()
    if (leader === undefined || !injector.running.includes(leader.id)) return 'no leader'
    const node = (who: string) => injector.remembered(who)?.node ?? who
    if (step.is !== undefined && leader.id !== node(step.is)) return `${leader.id} is the leader`
    if (step.not !== undefined && leader.id === node(step.not)) return `${leader.id} is the leader`
    const term = step.termOf === undefined ? undefined : injector.remembered(step.termOf)?.term
    return term === undefined || term === leader.term
      ? undefined
      : `the term changed from ${term} to ${leader.term}`
  }
}

/**
 * Resolves to undefined if the call failed because the cluster is unavailable, or else to a description of what
 * happened.
 */
async function expectUnavailable(label: string, call: Promise<unknown>): Promise<string | undefined> {
  try {
    await call
    return `${label} succeeded`
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
    return UNAVAILABLE_CODES.has(error.code)
      ? undefined
      : `${label} failed with ${error.code}: ${error.message}`
  }
}

/**
 * Checks that these nodes have applied their entire logs, up to the same entry, and have the same state. Returns
 * undefined if so, or else a description of the difference. States are only compared at the same entry.
 */
export function checkAgreement(views: readonly NodeView[], ids: readonly string[]): string | undefined {
  const nodes = views.filter(({ id }) => ids.includes(id))
  const unreachable = nodes.find(({ role }) => role === 'unreachable')
  if (unreachable !== undefined) return `${unreachable.id} is unreachable`
  const [first] = nodes
  if (first === undefined) return 'no node is expected to be running'
  const behind = nodes.find(
    (node) => node.lastApplied !== node.lastIndex || node.lastApplied !== first.lastApplied,
  )
  if (behind !== undefined) {
    const positions = nodes
      .map(({ id, lastApplied, lastIndex }) => `${id} ${lastApplied} of ${lastIndex}`)
      .join(', ')
    return `the nodes have not applied the same entries: ${positions}`
  }
  const hashes = new Set(nodes.map(({ stateHash }) => stateHash))
  if (hashes.size === 1) return undefined
  return `the states differ after entry ${first.lastApplied}: ${nodes.map(({ id, stateHash }) => `${id} ${stateHash}`).join(', ')}`
}

/**
 * Returns the terms in which a node was leader, according to its log. Lines that are not JSON are skipped.
 * @param sinceMs Unix time in milliseconds. Earlier lines are ignored, because they may come from a previous cluster.
 */
export function loggedTerms(log: string, sinceMs: number): Set<number> {
  const terms = new Set<number>()
  for (const line of log.split('\n')) {
    if (!line.includes('"role":"leader"')) continue
    const { time, role, term } = parseLogLine(line)
    if (role !== 'leader' || typeof time !== 'number' || time < sinceMs) continue
    if (typeof term === 'number') terms.add(term)
  }
  return terms
}

/** Returns an empty object for a line that is not JSON, such as one truncated when the node was killed. */
function parseLogLine(line: string): { time?: unknown; role?: unknown; term?: unknown } {
  try {
    return JSON.parse(line) as object
  } catch {
    return {}
  }
}
