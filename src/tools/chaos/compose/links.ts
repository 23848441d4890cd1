import type { Slowness } from '../target.ts'
import {
  ATTACH_CHAIN_SCRIPT,
  CLEAR_SCRIPT,
  iptablesInput,
  PROBE_DELAY,
  REMOVE_DELAY,
  REMOVE_PROBE_DELAY,
  tcInput,
} from './network-rules.ts'
import type { ComposeProject, NodeContainer } from './project.ts'

/** The rules installed in a node's network namespace. */
interface InstalledRules {
  /** The process that owned the namespace. A restarted node gets a new namespace without the rules. */
  readonly pid: number
  readonly delayed: boolean
}

/** Tracks the link faults between nodes and installs them in the containers' network namespaces. */
export class ComposeLinks {
  readonly #project: ComposeProject
  readonly #cuts = new Map<string, Set<string>>()
  readonly #slow = new Map<string, Slowness>()
  readonly #installed = new Map<string, InstalledRules>()
  #current: Promise<void> = Promise.resolve()
  #queued: Promise<void> | undefined

  constructor(project: ComposeProject) {
    this.#project = project
  }

  /** Checks whether rules can be installed in a node's network namespace, and whether the kernel can delay packets. */
  async probe(pid: number): Promise<{ cut: boolean; slow: boolean }> {
    const works = async (program: string, args: readonly string[]) => {
      try {
        await this.#project.runInNetworkOf(pid, program, args)
        return true
      } catch {
        return false
      }
    }
    const cut = await works('iptables', ['--wait', '-S', 'INPUT'])
    const slow = cut && (await works('tc', PROBE_DELAY)) && (await works('tc', REMOVE_PROBE_DELAY))
    return { cut, slow }
  }

  /** Removes rules left behind by an interrupted run. */
  async clearLeftovers(pids: readonly number[]): Promise<void> {
    await Promise.all(
      pids.map((pid) => this.#project.runInNetworkOf(pid, 'sh', ['-c', CLEAR_SCRIPT]).catch(ignoreExited)),
    )
  }

  /** Drops everything that `from` sends to `to`. */
  cut(from: string, to: string): Promise<void> {
    const blockedSenders = this.#cuts.get(to) ?? new Set()
    this.#cuts.set(to, blockedSenders.add(from))
    return this.apply()
  }

  /** Delays or drops packets to and from the node. */
  slow(id: string, slowness: Slowness): Promise<void> {
    this.#slow.set(id, slowness)
    return this.apply()
  }

  /** Removes all link faults. */
  clear(): Promise<void> {
    this.#cuts.clear()
    this.#slow.clear()
    return this.apply()
  }

  /**
   * Installs the faults on all running nodes. Must also be called after a node starts, because it then has a new
   * process, namespace and address. Calls made while one is in progress are coalesced into a single follow-up call.
   */
  apply(): Promise<void> {
    this.#queued ??= this.#current.then(async () => {
      this.#queued = undefined
      await this.#install()
    })
    this.#current = this.#queued.catch(() => {})
    return this.#queued
  }

  async #install(): Promise<void> {
    if (this.#cuts.size === 0 && this.#slow.size === 0 && this.#installed.size === 0) return
    const nodes = await this.#project.nodes()
    await Promise.all(
      nodes.filter(({ pid }) => pid > 0).map((node) => this.#installOn(node, nodes).catch(ignoreExited)),
    )
  }

  async #installOn({ id, pid }: NodeContainer, nodes: readonly NodeContainer[]): Promise<void> {
    const others = nodes.filter((other) => other.id !== id)
    const inbound = others
      .map((other) => ({ addresses: other.addresses, loss: this.#loss(other.id, id) }))
      .filter(({ loss }) => loss > 0)
    const outbound = others
      .map((other) => ({ addresses: other.addresses, ...this.#shaping(other.id, id) }))
      .filter(({ delayMs, mbitPerSecond }) => delayMs > 0 || mbitPerSecond < Infinity)
    const previous = this.#installed.get(id)
    const isSameProcess = previous?.pid === pid
    // This namespace has no rules and needs none.
    if (!isSameProcess && inbound.length === 0 && outbound.length === 0)
      return void this.#installed.delete(id)
    const runInNode = (program: string, args: readonly string[], input?: string) =>
      this.#project.runInNetworkOf(pid, program, args, input)
    await runInNode('iptables-restore', ['--noflush', '--wait'], iptablesInput(inbound))
    if (!isSameProcess) await runInNode('sh', ['-c', ATTACH_CHAIN_SCRIPT])
    if (isSameProcess && previous.delayed) await runInNode('tc', REMOVE_DELAY)
    this.#installed.set(id, { pid, delayed: outbound.length > 0 })
    if (outbound.length > 0) await runInNode('tc', ['-batch', '-'], tcInput(outbound))
  }

  #loss(from: string, to: string): number {
    if (this.#cuts.get(to)?.has(from)) return 1
    const deliveryRates = [from, to].map((id) => 1 - (this.#slow.get(id)?.lossRate ?? 0))
    return 1 - deliveryRates[0]! * deliveryRates[1]!
  }

  #shaping(from: string, to: string): { delayMs: number; mbitPerSecond: number } {
    const ends = [from, to].map((id) => this.#slow.get(id))
    return {
      delayMs: ends.reduce((sum, end) => sum + (end?.delayMs ?? 0), 0),
      mbitPerSecond: Math.min(...ends.map((end) => end?.mbitPerSecond ?? Infinity)),
    }
  }
}

/** A node can exit right after its PID was looked up, as on a full disk. Its namespace and rules are gone with it. */
function ignoreExited(error: unknown): void {
  if (!/\/ns\/net: No such (?:file|process)/.test(String(error))) throw error
}
