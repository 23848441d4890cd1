import type { ServerHello } from '../../wire/exchange/frames.ts'
import {
  MAX_BALANCER_PROBE_DELAY_MS,
  MAX_HELLO_TIMEOUT_MS,
  MAX_PROBE_DELAY_MS,
  PROBE_DELAY_MS,
  UNREACHABLE_PROBE_DELAY_MS,
} from './timing.ts'

/** The cluster size to assume until a node has listed the members. */
const TYPICAL_MEMBERS = 3

export type Hello = Omit<ServerHello, 'ancestors' | 'members' | 'protocol'> &
  Partial<Pick<ServerHello, 'members'>>

/**
 * - `stale`: its node has no leader, reports that it is not keeping up, or has ended a watch.
 * - `silent`: it has not responded in time.
 * - `down`: a connection was refused, or broke.
 * - `foreign`: its node is not known to belong to the client's cluster.
 */
type AddressState = 'untried' | 'responding' | 'stale' | 'silent' | 'down' | 'foreign'

/** The result of a stream or call. `timedOut` is `silent`, and also doubles the next timeout. */
export type Outcome = Exclude<AddressState, 'untried'> | 'timedOut'

interface Address {
  readonly origin: 'configured' | 'advertised'
  state: AddressState
  /** When it began to fail, and when it was last observed. */
  since: number
  observedAt: number
  timeouts: number
  hasWorked: boolean
  /** True once different nodes have responded at a configured address. */
  isBalancer: boolean
  hello?: Hello | undefined
}

/**
 * What a client knows about the addresses: those that it was configured with, and those that the nodes advertise. A
 * cluster may replace all its nodes while an application is running.
 *
 * An address is not a node. A configured one may be a load balancer, and an advertised one may be unreachable from here.
 * An address is avoided from its first failure until it responds again.
 */
export class Topology {
  /** As `host:port`. */
  readonly configured: readonly string[]
  readonly #addresses = new Map<string, Address>()
  #members: readonly string[] = []
  /** True once a node has responded at any address. */
  everConnected = false
  /** True if the latest hello says so. */
  hasNoRateLimits = false
  /** The shortest wait for a hello so far. */
  latencyMs: number | undefined

  constructor(configured: readonly string[]) {
    this.configured = configured
    for (const address of configured) this.#addresses.set(address, untried('configured'))
  }

  /** The configured addresses come first. */
  get addresses(): string[] {
    return [...this.#addresses.keys()]
  }

  /** True if a current node is likely to respond at some address. */
  get hasGoodAddress(): boolean {
    return this.addresses.some((address) => !this.isAvoided(address))
  }

  /** True if some node responds and does not call itself stale. It may be waiting for an election. */
  get hasServingNode(): boolean {
    return [...this.#addresses.values()].some(
      ({ hello, state }) => (state === 'responding' || state === 'stale') && hello?.isStale !== true,
    )
  }

  get(address: string): Readonly<Address> {
    return this.#addresses.get(address) ?? untried('advertised')
  }

  observe(address: string, outcome: Outcome, now: number): void {
    const known = this.#addresses.get(address)
    if (known === undefined) return
    if (known.state === 'untried' || known.state === 'responding') known.since = now
    known.observedAt = now
    if (outcome === 'timedOut') known.timeouts++
    if (outcome === 'responding') {
      known.timeouts = 0
      known.hasWorked = this.everConnected = true
      // Only a hello shows that a stale node has caught up.
      if (known.state === 'stale') return
    }
    known.state = outcome === 'timedOut' ? 'silent' : outcome
  }

  /** Records the hello of the node at an address, and how long its connection has waited for the first one. */
  observeHello(address: string, hello: Hello, now: number, latencyMs: number): void {
    this.learn(hello)
    this.latencyMs = Math.min(this.latencyMs ?? Infinity, latencyMs)
    const known = this.#addresses.get(address)
    if (known === undefined) return
    known.isBalancer ||= known.origin === 'configured' && (known.hello ?? hello).nodeId !== hello.nodeId
    known.hello = hello
    this.observe(address, 'responding', now)
    known.state = isCurrent(hello) ? 'responding' : 'stale'
  }

  /** Records what a hello says about the cluster. */
  learn({ hasNoRateLimits = false, leader, members = [] }: Partial<Hello>): void {
    this.hasNoRateLimits = hasNoRateLimits
    this.#members = members
    const advertised = leader?.clientAddress ? [...members, leader.clientAddress] : members
    for (const [address, { origin }] of this.#addresses)
      if (origin === 'advertised' && !advertised.includes(address)) this.#addresses.delete(address)
    for (const address of advertised)
      if (!this.#addresses.has(address)) this.#addresses.set(address, untried('advertised'))
  }

  /** Discards what is known about the nodes, because the addresses now lead to different ones. */
  forget(): void {
    this.learn({})
    for (const [address, { isBalancer }] of this.#addresses)
      this.#addresses.set(address, { ...untried('configured'), isBalancer })
  }

  /** True if the next connection to this address may reach a different node than the last. */
  mayBeBalancer(address: string): boolean {
    const { isBalancer, origin } = this.get(address)
    if (isBalancer || origin === 'advertised') return isBalancer
    const belongsToOneNode = this.#members.filter((each) => each === address).length === 1
    return !belongsToOneNode && mayHideNodes(this.configured.length, this.#memberCount)
  }

  /** True for an untried endpoint that no node advertises, such as a tunnel. It may lead to any of them. */
  isUnexplored(address: string): boolean {
    const { origin, state } = this.get(address)
    const isAlias = origin === 'configured' && this.#members.length > 0 && !this.#members.includes(address)
    return isAlias && state === 'untried'
  }

  /** A load balancer gets one attempt per member. */
  attemptsPerRound(address: string): number {
    return this.get(address).isBalancer ? this.#memberCount : 1
  }

  /** True for an advertised address that has only ever failed. One that was not tried yet is judged by the others. */
  seemsUnreachable(address: string): boolean {
    const { hasWorked, origin, state } = this.get(address)
    if (hasWorked || origin === 'configured') return false
    if (state !== 'untried') return true
    const tried = [...this.#addresses.values()].filter((it) => it.origin === origin && it.state !== state)
    return tried.length > 0 && !tried.some((it) => it.hasWorked)
  }

  isAvoided(address: string): boolean {
    const { state } = this.get(address)
    return state === 'untried' ? this.seemsUnreachable(address) : state !== 'responding'
  }

  /** False if silence is to be expected. Such an address is still tried, but nothing waits for it. */
  isWorthWaitingFor(address: string): boolean {
    if (this.seemsUnreachable(address)) return false
    return this.get(address).state !== 'silent' || this.mayBeBalancer(address)
  }

  /** The timeout for the first response at an address. */
  timeoutMs(address: string, initialMs: number): number {
    return Math.min(initialMs * 2 ** this.get(address).timeouts, MAX_HELLO_TIMEOUT_MS)
  }

  /** True if it is time to find out whether an avoided address has recovered. */
  isProbeDue(address: string, now: number): boolean {
    if (!this.isAvoided(address)) return false
    const { hello, observedAt, since, state } = this.get(address)
    const initialMs = this.seemsUnreachable(address) ? UNREACHABLE_PROBE_DELAY_MS : PROBE_DELAY_MS
    // After a stale node, a load balancer may pick a paused one.
    const wasStale = state === 'stale' || (state === 'silent' && hello !== undefined && !isCurrent(hello))
    const mayBeBadLuck = wasStale && this.mayBeBalancer(address)
    const maxMs = mayBeBadLuck ? MAX_BALANCER_PROBE_DELAY_MS : MAX_PROBE_DELAY_MS
    return state === 'untried' || now >= observedAt + Math.min(initialMs + observedAt - since, maxMs)
  }

  /**
   * Returns all addresses, the most promising first. Avoided ones take turns.
   *
   * @param random a number in [0, 1), which spreads clients over the best ones
   */
  ranked(random: number): string[] {
    const turnOf = (address: string): number => (this.isAvoided(address) ? this.get(address).observedAt : 0)
    const all = this.addresses.sort((a, b) => this.#rank(a) - this.#rank(b) || turnOf(a) - turnOf(b))
    const best = all.filter((each) => this.#rank(each) === this.#rank(all[0]!) && !this.isAvoided(each))
    const start = Math.floor(random * best.length)
    return [...best.slice(start), ...best.slice(0, start), ...all.slice(best.length)]
  }

  #rank(address: string): number {
    const { origin, state } = this.get(address)
    if (this.seemsUnreachable(address)) return 5
    if (!this.isAvoided(address)) return origin === 'configured' ? 0 : state === 'responding' ? 1 : 3
    // A proxy may have ended a long stream, or picked a bad node. Behind one, untried addresses rarely work.
    return state === 'down' || (state === 'silent' && this.mayBeBalancer(address)) ? 2 : 4
  }

  get #memberCount(): number {
    return this.#members.length || TYPICAL_MEMBERS
  }
}

/** If there are fewer addresses than nodes, each may be a load balancer. */
export function mayHideNodes(addresses: number, nodes: number): boolean {
  return addresses < nodes
}

export function isCurrent({ isStale, leader }: Hello): boolean {
  return leader !== undefined && isStale !== true
}

function untried(origin: Address['origin']): Address {
  return {
    origin,
    state: 'untried',
    since: 0,
    observedAt: 0,
    timeouts: 0,
    hasWorked: false,
    isBalancer: false,
  }
}
