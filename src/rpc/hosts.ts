import type { EventEmitter } from 'node:events'
import { connect, isIP, isIPv6, type Socket } from 'node:net'
import { systemClock, type Clock, type Timer } from '../common/clock.ts'
import { AddressHints, type Hint } from './address-hints.ts'
import { describeSocketError, isConnectionRefused } from '../common/system-errors.ts'
import { type LookupProblem, type LookupRequest, Resolver, SYSTEM_RESOLVER } from '../common/resolver.ts'

/** Delay before the next address is tried in parallel, in milliseconds (RFC 8305, section 5). */
const ATTEMPT_DELAY_MS = 250

/** A socket that is connecting, or a stand-in that passes the socket to its `connect` listeners. */
export interface SocketAttempt extends EventEmitter {
  destroy(): unknown
}

/** Starts connecting, like `net.connect`. */
export type OpenSocket = (address: string, port: number) => SocketAttempt

/** Name resolution, connections and time. Tests substitute their own. */
export interface Network {
  readonly clock: Clock
  /** Resolves a name to its addresses, in order of preference. Rejects if there are none. */
  lookup(name: string): Promise<readonly string[]>
  connect(address: string, port: number): SocketAttempt
}

/**
 * Receives the result of a connection attempt. Either `connected` or `failed` is called, once, after
 * `Hosts.connect` has returned.
 */
export interface HostListener {
  /** The socket is connected. The `HostConnection` is still responsible for closing it. */
  connected(socket: Socket, address: string): void
  /**
   * No address was reachable.
   *
   * @param details a description of the failure for each address
   * @param local true if this process or machine lacked a resource, so that no connection was attempted
   * @param isRefused true if any address refused the connection
   */
  failed(details: string, local: boolean, isRefused: boolean): void
  /** The server was found at another address than the connected one, which is therefore dead or someone else's. */
  moved(): void
}

/** An attempt to connect to a host, and the resulting connection. */
export interface HostConnection {
  /** Set while the attempt lacks a current address. */
  readonly lookupProblem?: LookupProblem | undefined
  /** Records that the peer has responded, so that its address is tried first from now on. */
  confirm(): void
  /** Closes all sockets. No further events are delivered. */
  close(): void
}

/**
 * Connects to hosts by name or address. A name can have several addresses (a headless service in Kubernetes,
 * round-robin DNS), and some of them may drop packets instead of refusing the connection. So after a short delay, the
 * next address is tried in parallel with the earlier ones, and the first to connect wins (RFC 8305).
 *
 * Results are remembered: the address that worked most recently is tried first, and the one that failed most recently
 * last. The addresses come from a `Resolver`, and `hints` add those that DNS does not have yet.
 */
export class Hosts {
  readonly hints: AddressHints
  readonly #network: Omit<Network, 'lookup'>
  readonly #resolver: Resolver
  /** Results by name and address: negative for success, positive for failure. A larger magnitude is more recent. */
  readonly #records = new Map<string, Map<string, number>>()
  #resultCount = 0
  /** By name, the address to demote once a lookup shows that there is an alternative. */
  readonly #unavailable = new Map<string, string>()
  /** The attempts and connections to names, until they are closed. */
  readonly #races = new Map<ConnectionRace, { readonly target: string; readonly checksIdentity: boolean }>()

  /** @param network default: the real one, whose lookups all instances share */
  constructor(network?: Network) {
    this.#network = network ?? systemNetwork()
    this.#resolver = network ? new Resolver(network.clock, (name) => network.lookup(name)) : SYSTEM_RESOLVER
    this.hints = new AddressHints(this.#network.clock, (target, hint) => this.#applyHint(target, hint))
  }

  /**
   * @param host a name, or an IP address without brackets, which needs no lookup
   * @param checksIdentity true if the caller finds out which server it has reached, so that any hint may be tried
   */
  connect(
    host: string,
    port: number,
    listener: HostListener,
    checksIdentity = false,
    openSocket?: OpenSocket,
  ): HostConnection {
    const network = openSocket ? { clock: this.#network.clock, connect: openSocket } : this.#network
    const race = new ConnectionRace(port, network, listener, (address, worked) => {
      if (isIP(host) === 0) this.#record(host, address, worked)
    })
    if (isIP(host) !== 0) {
      race.add([host], { last: true })
      return race
    }
    const target = `${host}:${port}`
    const hinted = (): string[] => {
      const hint = this.hints.get(target)
      return hint !== undefined && (checksIdentity || hint.trust === 'verified') ? [hint.ip] : []
    }
    this.#races.set(race, { target, checksIdentity })
    if (this.hints.get(target)?.trust !== 'fallback') race.add(hinted(), { last: false })
    const lookup = this.#lookUp(host, race, hinted)
    race.onDone = () => lookup.cancel()
    return {
      get lookupProblem() {
        return lookup.problem
      },
      confirm: () => race.confirm(),
      close: () => {
        this.#races.delete(race)
        race.close()
      },
    }
  }

  /**
   * Records that a server responds but cannot serve, so that the name's other addresses are tried first.
   *
   * @param address default: the one that responded last
   */
  demote(name: string, address = this.#knownGood(name)[0]): void {
    if (address !== undefined && isIP(name) === 0) this.#unavailable.set(name, address)
  }

  /** An attempt at an address that drops packets would otherwise hang for minutes. */
  #applyHint(hinted: string, { ip, trust }: Hint): void {
    for (const [race, { target, checksIdentity }] of this.#races) {
      if (target !== hinted) continue
      if (trust === 'verified') race.moveTo(ip)
      else if (checksIdentity) race.add([ip], { last: false })
    }
  }

  #lookUp(name: string, race: ConnectionRace, hinted: () => string[]): LookupRequest {
    let provisional: readonly string[] = []
    const candidates = (addresses: readonly string[]): string[] => {
      const kept = [...(addresses.length > 0 ? this.#sorted(name, addresses) : []), ...hinted()]
      // Another machine may have taken over an address that the name has lost.
      race.withdraw(provisional.filter((address) => !kept.includes(address)))
      provisional = addresses
      return kept
    }
    return this.#resolver.resolve(name, {
      delayed: (addresses) => race.add(candidates(addresses), { last: false }),
      resolved: (addresses) => race.add(candidates(addresses), { last: true }),
      failed: (error, addresses) => race.fail(error, candidates(addresses)),
    })
  }

  #record(name: string, address: string, worked: boolean): void {
    const record = this.#records.get(name) ?? new Map<string, number>()
    this.#resultCount++
    this.#records.set(name, record.set(address, worked ? -this.#resultCount : this.#resultCount))
  }

  /** The addresses whose last attempt succeeded. */
  #knownGood(name: string): string[] {
    const record = [...(this.#records.get(name) ?? [])].filter(([, result]) => result < 0)
    return record.sort(([, a], [, b]) => a - b).map(([address]) => address)
  }

  #sorted(name: string, addresses: readonly string[]): string[] {
    const unavailable = this.#unavailable.get(name)
    this.#unavailable.delete(name)
    // An address of the other family usually belongs to the same server.
    if (unavailable && addresses.some((each) => each !== unavailable && isIPv6(each) === isIPv6(unavailable)))
      this.#record(name, unavailable, false)
    const history = this.#records.get(name)
    const resultOf = (address: string): number => history?.get(address) ?? 0
    const known = addresses.filter((address) => history?.has(address))
    // Forget addresses that the name no longer resolves to.
    this.#records.set(name, new Map(known.map((address) => [address, resultOf(address)])))
    return interleaveFamilies(addresses).sort((a, b) => resultOf(a) - resultOf(b))
  }
}

/** Tries the addresses of one host in parallel. */
class ConnectionRace implements HostConnection {
  readonly #port: number
  readonly #network: Omit<Network, 'lookup'>
  readonly #listener: HostListener
  readonly #record: (address: string, worked: boolean) => void
  /** The attempts in progress, in order. Once one has won, only that one. */
  readonly #sockets = new Map<string, SocketAttempt>()
  readonly #tried = new Set<string>()
  readonly #failures: Error[] = []
  #waiting: string[] = []
  #attemptTimer: Timer | undefined
  /** True once all addresses are known. */
  #complete = false
  #isDone = false
  #lookupError: Error | undefined
  #winner: string | undefined
  /** Called when no further addresses are needed. */
  onDone: (() => void) | undefined

  constructor(
    port: number,
    network: Omit<Network, 'lookup'>,
    listener: HostListener,
    record: (address: string, worked: boolean) => void,
  ) {
    this.#port = port
    this.#network = network
    this.#listener = listener
    this.#record = record
  }

  /**
   * Queues addresses to try.
   *
   * @param last true if no more will follow
   */
  add(addresses: readonly string[], { last }: { last: boolean }): void {
    this.#complete ||= last
    for (const address of addresses) {
      if (!this.#tried.has(address) && !this.#waiting.includes(address)) this.#waiting.push(address)
    }
    if (this.#attemptTimer === undefined) this.#next()
  }

  /** Records that the lookup failed, so the race is lost if these addresses fail too. */
  fail(error: Error, addresses: readonly string[]): void {
    this.#lookupError = error
    this.add(addresses, { last: true })
  }

  /** Gives up these addresses. Call `add` or `fail` next. */
  withdraw(addresses: readonly string[]): void {
    this.#waiting = this.#waiting.filter((address) => !addresses.includes(address))
    for (const address of addresses) {
      this.#sockets.get(address)?.destroy()
      this.#sockets.delete(address)
    }
    if (this.#sockets.size > 0) return
    this.#attemptTimer?.cancel()
    this.#attemptTimer = undefined
  }

  /** Tries this address too, or reports that the connection leads elsewhere. */
  moveTo(address: string): void {
    if (this.#winner === undefined) this.add([address], { last: false })
    else if (this.#winner !== address) this.#listener.moved()
  }

  confirm(): void {
    this.#attemptTimer?.cancel()
    for (const address of this.#sockets.keys()) this.#record(address, true)
  }

  close(): void {
    this.#finish()
    this.#attemptTimer?.cancel()
    for (const socket of this.#sockets.values()) socket.destroy()
  }

  #next(): void {
    if (this.#isDone) return
    this.#attemptTimer?.cancel()
    this.#attemptTimer = undefined
    const address = this.#waiting.shift()
    if (address !== undefined) this.#try(address)
    else if (this.#complete && this.#sockets.size === 0) {
      this.#finish()
      const failures = this.#lookupError ? [this.#lookupError, ...this.#failures] : this.#failures
      const details = failures.map(describeSocketError).join('; ')
      this.#listener.failed(details, failures.every(isLocalError), failures.some(isConnectionRefused))
    }
  }

  #finish(): void {
    this.#isDone = true
    this.onDone?.()
  }

  #try(address: string): void {
    const socket = this.#network.connect(address, this.#port)
    this.#tried.add(address)
    this.#sockets.set(address, socket)
    this.#startAttemptTimer(address, () => this.#next())
    const failed = (error: Error): void => {
      if (this.#isDone || !this.#sockets.has(address)) return
      this.#sockets.delete(address)
      this.#record(address, false)
      this.#failures.push(error)
      this.#next()
    }
    socket.once('error', failed)
    socket.once('connect', (connected: Socket = socket as Socket) => {
      if (this.#isDone || !this.#sockets.has(address)) return
      socket.off('error', failed)
      this.#win(address, socket)
      this.#listener.connected(connected, address)
    })
  }

  #win(address: string, winner: SocketAttempt): void {
    this.#winner = address
    this.#finish()
    for (const socket of this.#sockets.values()) if (socket !== winner) socket.destroy()
    this.#sockets.clear()
    this.#sockets.set(address, winner)
    this.#startAttemptTimer(address, () => {})
  }

  /** Calls `onTimeout` if the address has not responded within the delay, and lowers its priority for next time. */
  #startAttemptTimer(address: string, onTimeout: () => void): void {
    this.#attemptTimer?.cancel()
    this.#attemptTimer = this.#network.clock.after(ATTEMPT_DELAY_MS, () => {
      this.#attemptTimer = undefined
      this.#record(address, false)
      onTimeout()
    })
  }
}

/** Errors that mean this machine has run out of file descriptors, ports or memory. */
const LOCAL_ERRORS: ReadonlySet<string | undefined> = new Set([
  'EMFILE',
  'ENFILE',
  'EADDRNOTAVAIL',
  'ENOBUFS',
  'ENOMEM',
])

function isLocalError(error: NodeJS.ErrnoException): boolean {
  return LOCAL_ERRORS.has(error.code)
}

/** Alternates IPv6 and IPv4, starting with the family of the first address (RFC 8305, section 4). */
function interleaveFamilies(addresses: readonly string[]): string[] {
  const first = addresses.filter((address) => isIPv6(address) === isIPv6(addresses[0]!))
  const second = addresses.filter((address) => !first.includes(address))
  return first
    .flatMap((address, at) => [address, ...second.slice(at, at + 1)])
    .concat(second.slice(first.length))
}

function systemNetwork(): Omit<Network, 'lookup'> {
  return { clock: systemClock(), connect: (address, port) => connect(port, address) }
}
