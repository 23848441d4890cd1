/** The cluster size to assume until a node has listed the members. */
const TYPICAL_MEMBERS = 3

/** Delay before the next attempt starts in parallel, in milliseconds. */
export const HEAD_START_MS = 300

/** If one of three nodes is impaired, a random choice picks it this many times in a row once in 6,561 cases. */
export const MAX_BALANCED_ATTEMPTS = 8

/**
 * The nodes' addresses: those that the client was configured with, and those discovered from the nodes since. A
 * cluster may replace all its nodes while an application is running.
 *
 * An address is not a node. A configured one may be a load balancer, and a discovered one may be unreachable from here.
 */
export class Addresses {
  /** At least one, each as `host:port`. */
  readonly configured: readonly string[]
  #advertised: readonly string[] = []
  #discovered: readonly string[] = []
  /** For each discovered address that was tried, whether it has ever worked. */
  readonly #hasWorked = new Map<string, boolean>()
  readonly #knownBalancers = new Set<string>()
  /** True once a node has responded at any address. */
  everConnected = false

  constructor(configured: readonly string[]) {
    this.configured = configured
  }

  /** Addresses advertised by the nodes that are not among the configured ones. They are tried last. */
  get discovered(): readonly string[] {
    return this.#discovered
  }

  /** Records the member addresses that a node has advertised. */
  learn(members: readonly string[]): void {
    this.#advertised = members
    this.#discovered = [...new Set(members)].filter((address) => !this.configured.includes(address))
    for (const address of this.#hasWorked.keys())
      if (!members.includes(address)) this.#hasWorked.delete(address)
  }

  /** Records whether a node of the cluster responded in time. */
  recordAttempt(address: string, worked: boolean): void {
    if (this.#discovered.includes(address) && this.#hasWorked.get(address) !== true)
      this.#hasWorked.set(address, worked)
  }

  /** Records that different nodes have responded at an address. */
  recordBalancer(address: string): void {
    this.#knownBalancers.add(address)
  }

  isBalancer(address: string): boolean {
    return this.#knownBalancers.has(address)
  }

  /**
   * True for a discovered address that has only ever failed. One that was not tried yet is judged by the others. Such
   * an address is still tried, but nothing waits for it.
   */
  seemsUnreachable(address: string): boolean {
    if (!this.#discovered.includes(address)) return false
    const hasWorked = this.#hasWorked.get(address)
    if (hasWorked !== undefined) return !hasWorked
    return this.#hasWorked.size > 0 && ![...this.#hasWorked.values()].includes(true)
  }

  /** True if the next connection to this address may reach a different node than the last. */
  mayBeBalancer(address: string): boolean {
    if (!this.configured.includes(address)) return false
    if (this.#knownBalancers.has(address)) return true
    const belongsToOneNode = this.#advertised.filter((each) => each === address).length === 1
    return !belongsToOneNode && this.configured.length < (this.#advertised.length || TYPICAL_MEMBERS)
  }

  /** A load balancer gets one attempt per member. */
  attemptsPerRound(address: string): number {
    return this.#knownBalancers.has(address) ? this.#advertised.length || TYPICAL_MEMBERS : 1
  }

  /**
   * The earliest time for another attempt at an address. Once bad luck no longer explains the pending ones, all nodes are
   * probably busy, and the delay grows.
   *
   * @param pending the start times of the attempts there that have had no response
   */
  nextAttemptAt(address: string, pending: readonly number[]): number {
    if (pending.length === 0) return -Infinity
    if (!this.mayBeBalancer(address)) return Infinity
    const excess = pending.length + 1 - MAX_BALANCED_ATTEMPTS
    // The timer of a head start may fire a little early.
    const headStarts = excess > 0 ? excess ** 2 : 0.9
    return Math.max(...pending) + headStarts * HEAD_START_MS
  }
}
