import type { Clock } from '../../common/clock.ts'
import { FaultsError } from './faults-error.ts'
import { type Action, describeSlowness, describeStep, requiredFaultKind, type Who } from './steps.ts'
import type { ChaosTarget, FaultKind } from './target.ts'
import { pause } from './waiting.ts'
import type { Watcher } from './watcher.ts'

/** How long a step that targets the leader waits for one to be elected. */
const LEADER_TIMEOUT_MS = 10_000
const POLL_MS = 20

/** The interval during which a fault was active, in milliseconds since the start of the run. */
export interface FaultSpan {
  readonly kind: FaultKind
  readonly label: string
  /** The affected nodes. */
  readonly nodes: readonly string[]
  readonly fromMs: number
  readonly toMs: number
}

/** A node that a step named with `as`, and the term at that time. */
interface NamedNode {
  readonly node: string
  readonly term: number
}

type ActiveFault = Omit<FaultSpan, 'toMs'>

/** Executes steps against a target and tracks all faults. */
export class Injector {
  readonly #target: ChaosTarget
  readonly #watcher: Watcher
  readonly #clock: Clock
  readonly #startedAt: number
  readonly #names = new Map<string, NamedNode>()
  readonly #down = new Set<string>()
  readonly #paused = new Set<string>()
  /** Nodes whose disk has been filled at some point. They may have exited on their own. */
  readonly #filled = new Set<string>()
  #active: ActiveFault[] = []
  readonly #spans: FaultSpan[] = []

  constructor(target: ChaosTarget, watcher: Watcher, clock: Clock) {
    this.#target = target
    this.#watcher = watcher
    this.#clock = clock
    this.#startedAt = clock.now()
  }

  /** The nodes that should be running: those not killed, stopped or paused. */
  get running(): readonly string[] {
    return this.#target.nodes.filter((id) => !this.#down.has(id) && !this.#paused.has(id))
  }

  /** The labels of all active faults. */
  get activeFaults(): readonly string[] {
    return this.#active.map(({ label }) => label)
  }

  /** All faults so far. Active ones are reported as ending now. */
  spans(): readonly FaultSpan[] {
    return [...this.#spans, ...this.#active.map((open) => ({ ...open, toMs: this.#now() }))]
  }

  remembered(name: string): NamedNode | undefined {
    return this.#names.get(name)
  }

  /**
   * Executes an action. The fault's label names the affected nodes.
   * @throws FaultsError if the action cannot be executed
   */
  async run(action: Action): Promise<void> {
    const requiredKind = requiredFaultKind(action)
    if (requiredKind !== undefined && !this.#target.supports.has(requiredKind)) {
      throw new FaultsError(`cannot ${describeStep(action)}: this target does not support "${requiredKind}"`)
    }
    switch (action.do) {
      case 'kill':
      case 'stop':
      case 'start':
      case 'pause':
      case 'resume':
      case 'fillDisk': {
        const nodes = await this.nodesOf(action.node)
        if (action.as !== undefined) this.#remember(action.as, nodes[0]!)
        await Promise.all(nodes.map((id) => this.#applyToNode(action.do, id)))
        return
      }
      case 'cut': {
        const [[from = ''], [to = '']] = await Promise.all([
          this.nodesOf(action.from),
          this.nodesOf(action.to),
        ])
        return this.#cut(`${from} → ${to} cut`, [from], [[from, to]])
      }
      case 'isolate': {
        const [node = ''] = await this.nodesOf(action.node)
        if (action.as !== undefined) this.#remember(action.as, node)
        const { direction = 'both' } = action
        const others = this.#target.nodes.filter((id) => id !== node)
        const cuts = others.flatMap((other) => [
          ...(direction === 'in' ? [] : [[node, other] as const]),
          ...(direction === 'out' ? [] : [[other, node] as const]),
        ])
        const label = { both: 'isolated', in: 'isolated (inbound)', out: 'isolated (outbound)' }[direction]
        return this.#cut(`${node} ${label}`, [node], cuts)
      }
      case 'split': {
        const side = [
          ...new Set((await Promise.all(action.nodes.map((who) => this.nodesOf(who)))).flat()),
        ].sort()
        const otherSide = this.#target.nodes.filter((id) => !side.includes(id))
        const cuts = side.flatMap((one) =>
          otherSide.flatMap((other) => [[one, other] as const, [other, one] as const]),
        )
        return this.#cut(`${side.join(', ')} | ${otherSide.join(', ')}`, side, cuts)
      }
      case 'slow': {
        const { node: who, delayMs, lossRate, mbitPerSecond } = action
        const slowness = { delayMs, lossRate, ...(mbitPerSecond !== undefined && { mbitPerSecond }) }
        for (const node of await this.nodesOf(who)) {
          await this.#target.slow(node, slowness)
          this.#endFaults(({ kind, nodes }) => kind === 'slow' && nodes[0] === node)
          this.#startFault('slow', `${node} slow (${describeSlowness(slowness)})`, [node])
        }
        return
      }
      case 'heal':
        await this.#target.heal()
        return this.#endFaults(({ kind }) => kind === 'cut' || kind === 'slow' || kind === 'disk')
      case 'remember':
        return this.#remember(action.as, (await this.nodesOf(action.node))[0]!)
    }
  }

  /** The nodes that should be running and whose disk was never filled. If one of them is down, it crashed. */
  get expectedAlive(): readonly string[] {
    return this.running.filter((id) => !this.#filled.has(id))
  }

  /**
   * Resolves a step's node reference to one or more nodes.
   * @throws FaultsError if no node matches
   */
  async nodesOf(who: Who): Promise<readonly string[]> {
    if (who === 'all') return this.#target.nodes
    if (who === 'leader') return [await this.#waitForLeader()]
    const leader = this.#watcher.leader()?.id
    const named = who === 'follower' ? this.running.find((id) => id !== leader) : this.#names.get(who)?.node
    const node = named ?? (this.#target.nodes.includes(who) ? who : undefined)
    if (node === undefined) {
      throw new FaultsError(
        who === 'follower'
          ? 'no follower is running'
          : `unknown node "${who}": the nodes are ${this.#target.nodes.join(', ')}, and no earlier step has "as": "${who}"`,
      )
    }
    return [node]
  }

  async #waitForLeader(): Promise<string> {
    const deadline = this.#clock.now() + LEADER_TIMEOUT_MS
    while (this.#clock.now() < deadline) {
      const leader = this.#watcher.leader()?.id
      // The watcher may not have noticed yet that this node was killed.
      if (leader !== undefined && this.running.includes(leader)) return leader
      await pause(this.#clock, POLL_MS)
    }
    throw new FaultsError(`no leader after ${LEADER_TIMEOUT_MS / 1000} s`)
  }

  async #applyToNode(
    verb: 'kill' | 'stop' | 'start' | 'pause' | 'resume' | 'fillDisk',
    id: string,
  ): Promise<void> {
    // A fault lasts from when it is requested until it has been fully removed.
    switch (verb) {
      case 'kill':
      case 'stop':
        this.#down.add(id)
        if (this.#paused.delete(id)) this.#endFaults(({ kind, nodes }) => kind === 'pause' && nodes[0] === id)
        this.#startFault(verb, `${id} ${verb === 'kill' ? 'killed' : 'stopped'}`, [id])
        return verb === 'kill' ? this.#target.kill(id) : this.#target.stop(id)
      case 'start':
        // A node that exited on its own is not restarted here, so that the run can report it.
        if (!this.#down.has(id) && !this.#filled.has(id)) return
        await this.#target.start(id)
        this.#down.delete(id)
        return this.#endFaults(({ kind, nodes }) => (kind === 'kill' || kind === 'stop') && nodes[0] === id)
      case 'pause':
        if (this.#down.has(id)) return
        this.#paused.add(id)
        this.#startFault('pause', `${id} paused`, [id])
        return this.#target.pause(id)
      case 'resume':
        await this.#target.resume(id)
        this.#paused.delete(id)
        return this.#endFaults(({ kind, nodes }) => kind === 'pause' && nodes[0] === id)
      case 'fillDisk':
        this.#filled.add(id)
        this.#startFault('disk', `${id} disk full`, [id])
        return this.#target.fillDisk(id)
    }
  }

  async #cut(
    label: string,
    nodes: readonly string[],
    cuts: readonly (readonly [from: string, to: string])[],
  ): Promise<void> {
    this.#startFault('cut', label, nodes)
    for (const [from, to] of cuts) await this.#target.cut(from, to)
  }

  #remember(name: string, node: string): void {
    this.#names.set(name, { node, term: Math.max(...this.#watcher.views.map(({ term }) => term)) })
  }

  #startFault(kind: FaultKind, label: string, nodes: readonly string[]): void {
    if (this.#active.some((open) => open.label === label)) return
    this.#active.push({ kind, label, nodes, fromMs: this.#now() })
  }

  #endFaults(matches: (fault: ActiveFault) => boolean): void {
    const toMs = this.#now()
    this.#spans.push(...this.#active.filter(matches).map((fault) => ({ ...fault, toMs })))
    this.#active = this.#active.filter((fault) => !matches(fault))
  }

  #now(): number {
    return this.#clock.now() - this.#startedAt
  }
}
