import {
  ConfigurationError,
  DamagedDataError,
  DiskError,
  DiskFullError,
  OlderCopyError,
} from '../../src/common/errors.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import type { ApplyResult, StateMachine } from '../../src/kv/types.ts'
import type { CallerIdentity } from '../../src/kv/access/identity.ts'
import type { LogEntry, NodeId } from '../../src/raft/types.ts'
import { resolveConfig, type NodeConfig } from '../../src/config/config.ts'
import type { Store } from '../../src/replica/store.ts'
import { loadReplica, type LoadedReplica } from '../../src/replica/loading.ts'
import type { Replica } from '../../src/replica/replica.ts'
import { IDENTITY_FILE } from '../../src/storage/identity.ts'
import { Joiner } from '../../src/server/joiner.ts'
import type { Request } from '../../src/requests/request.ts'
import { exchangeMethod } from '../../src/wire/services.ts'
import { clientAddress, peerAddress } from './engine/addresses.ts'
import type { Events } from './engine/events.ts'
import { Rng } from './engine/rng.ts'
import { SimulatedDisk, healthyDisk, type DiskImage } from './engine/disk.ts'
import type { Network } from './engine/network.ts'
import { Process } from './engine/process.ts'
import type { Change } from './engine/rows.ts'
import { FloorCheck } from './floor.ts'
import type { Invariants } from './invariants.ts'
import { joinerConnector, joinerIdentifier } from './self-repair/connector.ts'
import { clockRateOf, type Settings } from './settings.ts'
import type { Shadow } from './shadow.ts'
import type { StoredStates } from './stored.ts'
import { AMPLE_MEMORY } from './swarm/features.ts'
import type { Trace } from './trace.ts'
import { WatchedMachine, WatchedTransport } from './watched.ts'
import {
  type AssembledNode,
  assembleNode,
  type Environment,
  type Instruments,
} from '../../src/server/assembly.ts'
import { clientPortOf, environmentOf, peerPortOf, SILENT } from './engine/machine.ts'
import { Callers } from '../../src/requests/callers.ts'
import { RequestObserver } from '../../src/telemetry/observer.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import { TIGHT_WATCH_BYTES, TightBudget } from './tight-budget.ts'
import type { Caller } from '../../src/rpc/message-stream.ts'
import type { ClientAccount, ClientAccounts } from '../../src/rpc/client-accounts.ts'
import type { NodeCondition } from '../../src/replica/health/conditions.ts'
import type { TimeModel } from './time-model.ts'
import type { Check, Excuse } from './checks.ts'

export { SILENT }

const MiB = 1024 * 1024

const SLOW_TURN_MS = 8

/** The cluster that a node belongs to, including its checkers. */
export interface NodeHost {
  readonly events: Events
  readonly trace: Trace
  readonly plan: Settings
  readonly network: Network
  readonly ids: readonly NodeId[]
  readonly invariants?: Invariants
  readonly stored?: StoredStates
  readonly times?: TimeModel
  readonly observer?: { started(id: NodeId, replica: Replica, loaded: LoadedReplica): void } | undefined
  broken(rule: string, what: string): void
  /** Called whenever any node applies an entry. */
  applied(entry: LogEntry, result: ApplyResult, machine: StateMachine, hash: string): void
  /** Called for each request that a node's router has completed successfully. */
  served?(node: SimulatedNode, request: Request): void
  /** Called before each attempt at a request but the first. */
  retried?(id: NodeId, request: Request): void
  /** Called for each error that originates at a node. */
  refused?(node: SimulatedNode, error: ErrorDetail): void
  countRequest?(what: string): void
  checked?(check: Check): void
  excuse?(name: Excuse): void
}

/** How a node is installed. */
export interface NodeSetup {
  readonly clusterName: string
  /** Replaces authentication, except for bearer tokens. */
  readonly userOf: (caller: Caller) => CallerIdentity
  /** Connects a process to the issuers of tokens. Required if the cluster has one whose keys are fetched. */
  readonly issuerIoOf?: ((process: Process) => Environment['issuerIo']) | undefined
  /** If true, clients cannot reach it. Default: false. */
  readonly isHidden?: boolean
}

export const DEFAULT_SETUP: NodeSetup = Object.freeze({
  clusterName: 'simulated',
  userOf: () => undefined,
})

/** A disk that was taken out of its machine. */
export interface RemovedDisk {
  readonly image: DiskImage
  readonly shadow: Shadow
  readonly isDamaged: boolean
}

export const EMPTY_IMAGE: DiskImage = Object.freeze({
  databases: new Map(),
  files: new Map(),
  slotFiles: new Map(),
})

/** One machine in the cluster: its disk and the process running on it. */
export class SimulatedNode {
  readonly id: NodeId
  readonly disk: SimulatedDisk
  readonly #world: NodeHost
  readonly #userOf: NodeSetup['userOf']
  readonly #issuerIoOf: NodeSetup['issuerIoOf']
  readonly #isHidden: boolean
  #config: NodeConfig
  readonly #rng: Rng
  readonly #idRng: Rng
  #process: Process | undefined
  #slowUntil = 0
  /** The time that each entry takes to apply while another node leads, in milliseconds. */
  #entryMs = 0
  #accounts: ClientAccounts | undefined
  /** By host, the connections that outlast a call. */
  readonly #connections = new Map<string, ClientAccount>()
  #node: AssembledNode | undefined
  /** The rate of its clock when no fault affects it. */
  readonly #normalClockRate: number
  #clockRate: number
  #skewMs = 0
  /** The up-to-date disk image, saved while the node runs on an older copy. */
  #latestImage: DiskImage | undefined
  /** Requests that its router has accepted but not finished. */
  readonly requests = new Set<Request>()
  /** The response budget of its last process, if the plan has tight limits. */
  budget: TightBudget | undefined
  /** When it last told its followers, as their leader, that it had been slow. */
  reportedWaitAt = -Infinity
  /** When it last failed a request while it had no data, or took itself for removed. */
  unservedAt = -Infinity
  /** Each byte of its index counts as this many. A change takes effect at the next start. */
  indexScale: number
  /** The number of times it has been started. */
  starts = 0
  /** True while its disk has damage that a fault has caused. */
  isDamaged = false
  /** True if the cluster may have replaced its disk, because that was out of the machine for a while. */
  protected mayBeRetired = false
  /** The error that ended its last process. */
  stopReason: Error | undefined
  /** Called whenever it wins an election. */
  onElected: (() => void) | undefined
  #isOff = false

  constructor(
    world: NodeHost,
    id: NodeId,
    { clusterName, userOf, issuerIoOf, isHidden = false } = DEFAULT_SETUP,
  ) {
    const { plan, events, trace } = world
    this.id = id
    this.#world = world
    this.indexScale = plan.swarm?.memory.has(id) ? plan.swarm.indexScale : 1
    this.#config = configOf(world, id, clusterName)
    this.#userOf = userOf
    this.#issuerIoOf = issuerIoOf
    this.#isHidden = isHidden
    this.#rng = Rng.of(plan.seed, `node ${id}`)
    this.#idRng = Rng.of(plan.seed, `names ${id}`)
    this.#clockRate = this.#normalClockRate = clockRateOf(plan, id)
    const behavior = healthyDisk(plan.syncMs, plan.maxSyncMs)
    this.disk = new SimulatedDisk(events, Rng.of(plan.seed, `disk ${id}`), behavior, {
      written: (database, changes, durable) => {
        trace.wrote(id, database, changes)
        if (database.startsWith('log') && !this.onOlderCopy)
          world.invariants?.logWritten(id, changes, durable)
        if (database.startsWith('state-'))
          world.stored?.written(id, database, changes, this.disk.rows(database))
      },
      traced: (what) => trace.note(id, () => what),
      crashed: () => {
        trace.note(id, () => 'crashes at an I/O step')
        this.crash(this.#ioCrashPower)
      },
    })
  }

  #ioCrashPower = false

  get up(): boolean {
    return this.#node !== undefined && this.#process?.alive === true
  }

  /** The entry point for requests; undefined while the node is down. */
  get store(): Store | undefined {
    return this.up ? this.#node!.replica.store : undefined
  }

  get replica(): Replica | undefined {
    return this.up ? this.#node!.replica : undefined
  }

  /** True if it is up, and not paused. */
  get isRunning(): boolean {
    return this.up && !this.#process!.paused
  }

  get isReady(): boolean {
    return this.isRunning && this.#node!.health.isReady
  }

  /** Makes all later calls from a host share a connection. `onDismissed` is called when the node closes that. */
  accept(host: string, onDismissed: () => void): void {
    let close = (): void => {}
    const socket = {
      ...{ bytesRead: 0, bytesWritten: 0, remoteAddress: host, remotePort: 50_000, destroy() {} },
      once: (_event: string, listener: () => void) => void (close = listener),
    }
    const account = this.#accounts!.open(socket, () => {
      close()
      onDismissed()
    })
    this.#connections.set(account.address, account)
  }

  /** As its status lists them; none while the node is down. */
  get conditions(): readonly NodeCondition[] {
    return this.up ? this.#node!.conditions() : []
  }

  /** Its memory limit. A change takes effect at the next start. */
  get memoryBytes(): number {
    return this.#config.memory
  }

  set memoryBytes(memory: number) {
    this.configure({ memory })
  }

  get settings(): NodeConfig {
    return this.#config
  }

  /** Changes its settings, from the next start on. */
  configure(changes: Partial<NodeConfig>): void {
    this.#config = Object.freeze({ ...this.#config, ...changes })
  }

  /** Cuts its power. Neither its supervisor nor the end of a fault starts it until `switchOn`. */
  switchOff(): void {
    this.#isOff = true
    this.crash(true)
  }

  switchOn(): void {
    this.#isOff = false
    this.start()
  }

  /** Starts the node unless it is already running. */
  start(): void {
    if (this.#process?.alive || this.#isOff) return
    const process = new Process(this.id, this.#world.events)
    this.#process = process
    process.clock.setRate(this.#clockRate)
    process.clock.skewMs = this.#skewMs
    process.clock.busyShare = this.#world.plan.busyShare ?? 0
    this.disk.behavior.crashIn = this.disk.behavior.crashAt = undefined
    this.starts++
    this.#world.trace.note(this.id, () => 'starts')
    this.#boot(process).then(undefined, (error: unknown) => this.#exited(process, error))
  }

  startIn(milliseconds: number): void {
    this.#world.events.after(milliseconds, () => this.start())
  }

  /** Crashes the process or, with `power`, the machine. Returns false if nothing was running. */
  crash(power: boolean): boolean {
    const process = this.#process
    if (process === undefined || !process.alive) return false
    this.#world.trace.note(this.id, () => (power ? 'loses power' : 'crashes'))
    this.#die(process, power)
    return true
  }

  /** Crashes the node after this many I/O steps. */
  crashAtIo(steps: number, power: boolean): void {
    this.#ioCrashPower = power
    this.disk.behavior.crashIn = steps
  }

  /** Crashes the node while it writes the next matching batch. */
  crashAtWrite(matches: (database: string, changes: readonly Change[]) => boolean, power: boolean): void {
    this.#ioCrashPower = power
    this.disk.behavior.crashAt = matches
  }

  /**
   * Starts the node on an older image of its disk, which a running peer can detect. The node must stop without
   * participating. The up-to-date image is then restored.
   */
  startOnOlderCopy(image: DiskImage): void {
    this.#latestImage = this.disk.image()
    this.disk.restore(image)
    this.#world.trace.note(this.id, () => 'has an older copy of its disk')
    this.start()
  }

  /** Gives the stopped node an empty disk, or one that it had before. Returns the one that it had. */
  swapDisk(next?: RemovedDisk): RemovedDisk {
    this.#world.trace.note(this.id, () => (next ? 'has an earlier disk back' : 'has an empty disk'))
    const shadow = this.#world.invariants!.diskSwapped(this.id, next?.shadow)
    const removed = { image: this.disk.image(), shadow, isDamaged: this.isDamaged }
    this.disk.restore(next?.image ?? EMPTY_IMAGE)
    this.isDamaged = next?.isDamaged ?? false
    this.mayBeRetired = next !== undefined
    return removed
  }

  /** Corrupts a file of the stopped node, if its directory is complete. */
  damage(file: string): void {
    const image = this.disk.image()
    if (!image.files.has(IDENTITY_FILE)) return
    this.#world.trace.note(this.id, () => `has a damaged file ${file}`)
    this.disk.restore({ ...image, files: new Map(image.files).set(file, Buffer.from('damaged')) })
    this.isDamaged = true
  }

  /** True while it runs on an older copy of its disk. */
  get onOlderCopy(): boolean {
    return this.#latestImage !== undefined
  }

  /** A graceful shutdown, as with SIGTERM. A leader transfers leadership first. */
  stop(): void {
    this.#world.trace.note(this.id, () => 'receives a stop request')
    if (this.up) void this.#node!.stop()
  }

  /** Requests a leadership transfer to `to`, or to the first node that is ready. */
  transferLeadership(to: NodeId | undefined): void {
    this.#world.trace.note(this.id, () => `receives a request to transfer leadership to ${to ?? 'any node'}`)
    this.replica?.leadership.transferTo(to).catch(() => {}) // not the leader, or no node took over in time
  }

  /** Makes the next entry take this long to apply, like a delete of millions of keys. */
  applySlowly(milliseconds: number): void {
    this.#world.trace.note(this.id, () => `applies nothing for ${Math.round(milliseconds)} ms`)
    this.#slowUntil = this.#world.events.now + milliseconds
  }

  /** From now on, each entry takes this long to apply, unless the node leads. A slow leader would slow all clients. */
  staySlow(entryMs: number): void {
    this.#entryMs = entryMs
    this.#slowUntil = this.#world.events.now + entryMs
  }

  /** Returns false if the node is down or already paused. */
  pause(): boolean {
    const process = this.#process
    if (process === undefined || !process.alive || process.paused) return false
    this.#world.trace.note(this.id, () => 'is paused')
    process.pause()
    return true
  }

  resume(): void {
    if (this.#process?.paused !== true) return
    this.#world.trace.note(this.id, () => 'resumes')
    this.#process.resume()
  }

  setClockRate(rate: number): void {
    this.#world.trace.note(this.id, () => `clock runs at ${rate.toFixed(2)}x speed`)
    this.#clockRate = rate
    this.#process?.clock.setRate(rate)
  }

  jumpClock(milliseconds: number): void {
    this.#world.trace.note(this.id, () => `clock jumps by ${Math.round(milliseconds)} ms`)
    this.#process?.clock.jump(milliseconds)
  }

  /** Sets the error of its wall clock, which outlasts restarts and the end of the faults. */
  skewWallClock(milliseconds: number): void {
    this.#world.trace.note(this.id, () => `wall clock is off by ${Math.round(milliseconds)} ms`)
    this.#skewMs = milliseconds
    if (this.#process !== undefined) this.#process.clock.skewMs = milliseconds
  }

  /** Clears all faults, and makes sure that the node is running. */
  heal(): void {
    const { behavior } = this.disk
    behavior.slowness = 1
    behavior.full = false
    behavior.hangs = false
    behavior.failNext = undefined
    behavior.crashIn = behavior.crashAt = undefined
    this.setClockRate(this.#normalClockRate)
    this.resume()
    this.start()
  }

  /** Returns simulated stores for the archive, and sources for a standby. */
  protected storesOf?(process: Process): Pick<Environment, 'archiveIo' | 'openSource'>

  /** Called before a node starts. */
  protected assembled?(node: AssembledNode, process: Process): void

  async #boot(process: Process): Promise<void> {
    const { plan, invariants } = this.#world
    const joiner = this.#config.join === undefined ? undefined : this.#newJoiner(process)
    const loaded = await loadReplica(this.#config, {
      disk: this.disk.mount(process),
      clock: process.clock,
      logger: SILENT,
      pickIncarnation: () => 1 + this.#rng.below(2 ** 31),
      limits: plan.limits,
      tuning: plan.tuning,
      summaries: plan.summaries,
      maxBufferBytes: plan.logBufferBytes,
      join: joiner?.findCluster,
    }).catch(async (error: unknown) => {
      // As in `setDataAside`.
      const mustWait = isRetired(error) && (await joiner!.checkMajority()) !== undefined
      if (mustWait || !(isRetired(error) || (this.isDamaged && error instanceof DamagedDataError)))
        throw error
      await joiner!.awaitMajority()
      if (this.#process === process && this.crash(false)) {
        this.swapDisk()
        this.start()
      }
      return undefined
    })
    if (loaded === undefined) return
    if (loaded.loadedFrom === 'summaries') this.#world.stored?.count('starts from summaries', 1)
    if (loaded.recovered.lost) this.#world.stored?.count('starts without old segments', 1)
    if (loaded.loadedFrom === 'stale summaries')
      this.#world.broken('stored rows', `the summaries of ${this.id} do not match its rows`)
    if (!this.onOlderCopy) invariants?.started(this.id, loaded.recovered, loaded.machine.applied.index)
    const node = this.#assemble(process, loaded)
    const { replica } = node
    this.assembled?.(node, process)
    if (!this.onOlderCopy) this.#world.observer?.started(this.id, replica, loaded)
    const { network } = this.#world
    const [forClients, forPeers] = [clientPortOf(node), peerPortOf(node, loaded)]
    this.#world.checked?.('nodes stay up')
    const exchange = forClients.get(exchangeMethod.path)!
    forClients.set(exchangeMethod.path, (client) => {
      const send = client.send.bind(client)
      client.send = (frame) => {
        invariants?.responded(this.id, frame, replica.machine.revision)
        send(frame)
      }
      exchange(client)
    })
    for (const [path, handle] of forClients)
      forClients.set(path, (client) =>
        handle(Object.assign(client, { account: this.#connections.get(client.address!) })),
      )
    if (!this.#isHidden) network.listen(clientAddress(this.id), process, forClients)
    network.listen(peerAddress(this.id), process, forPeers)
    this.#node = node
    await node.start(peerAddress(this.id))
    const addresses = { clientAddress: clientAddress(this.id), peerAddress: peerAddress(this.id) }
    void joiner
      ?.join({
        ...addresses,
        featureLevel: NEWEST_LEVEL,
        standing: () => replica.standing(),
        learnMembers: (members) => replica.learnMembers(members),
        onPromotable: (listener) => replica.events.promotable.observe(listener),
      })
      .then((outcome) => (outcome === 'restart' ? replica.stop() : undefined))
      .catch((error: unknown) => this.#exited(process, error))
    this.#exited(process, await node.stopped)
  }

  /** As with the Helm chart, founding is usually turned off once the cluster exists. */
  #newJoiner(process: Process): Joiner {
    const { invariants, plan } = this.#world
    const bootstrap = plan.selfRepair?.keepsBootstrap === true || !invariants?.leaders.size
    const connector = joinerConnector(this.#world, process)
    const identify = joinerIdentifier(this.#world, process)
    return new Joiner(
      { ...this.#config, bootstrap },
      { connector, identify, clock: process.clock, logger: SILENT },
    )
  }

  #assemble(process: Process, loaded: LoadedReplica): AssembledNode {
    const { network, invariants, times, trace } = this.#world
    const { id, indexScale } = this
    const floor = new FloorCheck((what) => this.#world.broken('level floor', `${id} ${what}`))
    const watch = (machine: StateMachine): StateMachine => {
      let { revision } = machine
      times?.check(machine)
      return new WatchedMachine(
        machine,
        {
          applied: (entry, result, hash) => {
            if (!process.alive) return
            if (this.#entryMs > 0) this.staySlow(this.#entryMs)
            invariants?.applied(id, entry, result, hash)
            floor.applied(entry, machine.featureLevel)
            if (machine.revision > revision) times?.applied(entry, machine)
            revision = machine.revision
            this.#world.applied(entry, result, machine, hash)
          },
          checkpointWritten: (index) => invariants?.checkpointWritten(id, index),
          unloaded: () => this.#world.countRequest?.('indexes unloaded for a snapshot'),
          isSlow: () => {
            const isExempt = this.#entryMs > 0 && this.replica?.status.role === 'leader'
            process.turnMs = this.#world.events.now < this.#slowUntil && !isExempt ? SLOW_TURN_MS : 0
            return process.turnMs > 0
          },
        },
        indexScale,
      )
    }
    const restore: LoadedReplica['restore'] = async (store) => {
      const machine = await loaded.restore(store)
      if (process.alive) invariants?.installed(id, machine.applied, machine.stateHash())
      return watch(machine)
    }
    const environment = environmentOf(this.#config, loaded, process, network)
    this.#accounts = environment.accounts
    const node = assembleNode(
      this.#config,
      { ...loaded, machine: watch(loaded.machine), restore },
      {
        ...environment,
        ...this.storesOf?.(process),
        issuerIo: this.#issuerIoOf?.(process),
        seed: this.#rng.below(2 ** 32),
        randomBytes: (count) => this.#idRng.bytes(count),
        instruments: this.#instrumentsOf(process),
      },
    )
    const { replica } = node
    let ledTerm = 0
    replica.events.stepped.subscribe((inputs, output) => {
      if (!process.alive || this.onOlderCopy) return
      invariants?.stepped(id, inputs, output, replica.core.view())
      trace.stepped(id, inputs, output)
      const { role, term } = output.status ?? replica.status
      const ownTerm = role === 'leader' ? term : output.proposed?.term
      for (const entry of output.write?.entries ?? []) {
        if (entry.term !== ownTerm) continue
        times?.appended(entry, process.clock.timeOfDay())
        floor.appended(entry, replica.machine.featureLevel)
      }
      if (output.status?.role === 'leader' && term > ledTerm) {
        ledTerm = term
        this.onElected?.()
      }
      if (inputs.some(({ type }) => type === 'pipelineReads'))
        this.#world.countRequest?.(`read rounds pipelined by ${replica.status.role}s`)
      if (output.messages.some((message) => message.type === 'append' && message.isNews))
        this.#world.countRequest?.('commits announced by append')
    })
    return node
  }

  #instrumentsOf(process: Process): Instruments {
    const { id, requests } = this
    const [world, userOf] = [this.#world, this.#userOf]
    const served = (request: Request): void => world.served?.(this, request)
    const refused = (error: ErrorDetail): void => void (process.alive && world.refused?.(this, error))
    const failed = (): void => {
      if (this.replica?.servingGuard.refusal !== undefined) this.unservedAt = world.events.now
    }
    if (world.plan.swarm?.features.has('rate-limits'))
      this.budget = new TightBudget(process.clock, (what) => world.countRequest?.(what))
    return {
      budget: this.budget,
      transportOptions: { random: () => this.#rng.unit() },
      wrapTransport: (transport) =>
        new WatchedTransport(transport, (message) => {
          if (!process.alive) return
          world.trace.sent(message)
          if ('recentWaitMs' in message) this.reportedWaitAt = world.events.now
          if (!this.onOlderCopy) world.invariants?.sent(message)
        }),
      Callers: class extends Callers {
        override userOf(caller: Caller): CallerIdentity | Promise<CallerIdentity> {
          return caller.authorization?.startsWith('Bearer ') ? super.userOf(caller) : userOf(caller)
        }
      },
      RequestObserver: class extends RequestObserver {
        override attempted(request: Request): void {
          super.attempted(request)
          if (!process.alive) return
          requests.add(request)
          if (request.attempts > 0) world.retried?.(id, request)
        }

        override finished(request: Request, error?: ErrorDetail): void {
          super.finished(request, error)
          if (!process.alive) return
          if (!requests.delete(request))
            world.broken('operations end', `${id} finished a ${request.method.name} request twice`)
          if (error === undefined) return served(request)
          failed()
          if (error !== request.leaderError) refused(error)
        }

        override rejected(error: ErrorDetail): void {
          super.rejected(error)
          failed()
          refused(error)
        }
      },
    }
  }

  /** The process exited on its own. Restarts it shortly, as a supervisor would. */
  #exited(process: Process, reason: unknown): void {
    if (!process.alive) return
    const why =
      reason === undefined || reason instanceof Error ? reason : new Error('a non-Error value was thrown')
    this.#world.trace.note(this.id, () => (why === undefined ? 'has stopped' : `stops: ${why.message}`))
    const isSmallLearner = this.memoryBytes < AMPLE_MEMORY && this.#node?.replica.standing().role !== 'voter'
    this.#die(process, false)
    this.stopReason = why
    if (why instanceof OlderCopyError && this.#latestImage !== undefined) {
      this.disk.restore(this.#latestImage)
      this.#latestImage = undefined
    } else if (why instanceof ConfigurationError && isSmallLearner) {
      this.#world.excuse?.('a learner is too small')
      this.memoryBytes = AMPLE_MEMORY
    } else if (isDiskFailure(why)) this.#world.excuse?.('its disk failed')
    else if (this.mayBeRetired && isRetired(why)) this.#world.excuse?.('its disk was replaced')
    else if (why !== undefined)
      this.#world.broken('nodes stay up', `${this.id} stopped: ${why.stack ?? why.message}`)
    this.startIn(this.#rng.between(100, 1500))
  }

  #die(process: Process, power: boolean): void {
    process.kill()
    this.#node = undefined
    this.requests.clear()
    this.disk.crash(power)
    this.#world.network.died(process, power)
    this.#world.invariants?.stopped(this.id)
  }
}

/** Only a failed or full disk may stop a node. */
export function isDiskFailure(why: unknown): boolean {
  if (why instanceof DamagedDataError) return false
  return why instanceof DiskError || why instanceof DiskFullError
}

/** True if a node stopped because the cluster has replaced its disk. */
export function isRetired(why: unknown): boolean {
  return why instanceof OlderCopyError && why.retired
}

function configOf({ plan, ids }: NodeHost, id: NodeId, clusterName: string): NodeConfig {
  const { selfRepair, swarm } = plan
  const founders = selfRepair?.founders ?? ids.filter((other) => other !== swarm?.readReplica)
  const join = ids.map(clientAddress).join(',')
  return Object.freeze({
    ...resolveConfig({}).config,
    id,
    dataDir: `data of ${id}`,
    listen: clientAddress(id),
    peerListen: peerAddress(id),
    advertise: clientAddress(id),
    peerAdvertise: peerAddress(id),
    peers: new Map(founders.map((other) => [other, peerAddress(other)])),
    clusterName,
    ...(swarm?.features.has('fast-writes') !== false && { writeMode: 'nilext' }),
    memory: swarm?.memory.get(id) ?? Infinity,
    ...(swarm?.features.has('rate-limits') && { responseBytes: TIGHT_WATCH_BYTES }),
    leaderPriority: plan.priorities.get(id) ?? 1,
    ...(id === swarm?.readReplica && { join, joinAs: 'learner' }),
    heartbeatMs: plan.heartbeatMs,
    electionMs: plan.electionMs,
    maxValueBytes: MiB,
    maxWaitingProposals: 1000,
    maxWaitingBytes: 4 * MiB,
    maxUnwrittenBytes: 16 * MiB,
    checkpointIntervalMs: plan.checkpointIntervalMs,
    checkpointBytes: 64 * 1024,
    logTailBytes: plan.logTailBytes,
    logKeepBytes: plan.logKeepBytes,
    cacheBytes: plan.cacheBytes,
    borrowedCacheBytes: 4 * plan.cacheBytes,
    ...plan.history,
    scrubIntervalMs: 1,
    scrubBytesPerSecond: 0,
    logLevel: 'silent',
    ...(selfRepair && {
      selfRepair: true,
      join,
      isFounder: founders.includes(id),
      voters: selfRepair.voters,
      removeAfterMs: selfRepair.removeAfterMs,
      stopWaitMs: selfRepair.stopWaitMs,
    }),
  })
}
