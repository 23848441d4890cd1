import { isIP } from 'node:net'
import type { Clock } from '../common/clock.ts'

/** How long a hint applies, in milliseconds. Kubernetes caches DNS records for 30 seconds, possibly at two levels. */
const HINT_TTL_MS = 120_000

/** An IP address at which a named server may be found. */
export interface Hint {
  readonly ip: string
  /**
   * - `fallback`: the server connected from there. Tried after the addresses in DNS.
   * - `preferred`: the same, but tried first, because DNS led to something else.
   * - `verified`: the server identified itself there. Tried first, and by all connections.
   */
  readonly trust: 'fallback' | 'preferred' | 'verified'
}

/**
 * Where named servers are while DNS is stale. Behind NAT or a relay, a source address may lead nowhere or to another
 * server, so until it is verified, only connections that check the server's identity use it. All methods take
 * `host:port` addresses, and ignore those whose host is not a name.
 */
export class AddressHints {
  readonly #clock: Clock
  readonly #onChange: (address: string, hint: Hint) => void
  readonly #hints = new Map<string, Hint & { readonly expiresAt: number }>()

  constructor(clock: Clock, onChange: (address: string, hint: Hint) => void) {
    this.#clock = clock
    this.#onChange = onChange
  }

  get(address: string): Hint | undefined {
    const hint = this.#hints.get(address)
    return hint !== undefined && hint.expiresAt > this.#clock.now() ? hint : undefined
  }

  /** True if there is a hint that no connection has settled yet. */
  isUnverified(address: string): boolean {
    return (this.get(address)?.trust ?? 'verified') !== 'verified'
  }

  /** Records that the server has connected from `ip`. */
  suggest(address: string, ip: string): void {
    const hint = this.get(address)
    this.#set(address, { ip, trust: hint?.ip === ip ? hint.trust : 'fallback' })
  }

  /** Records that the server has identified itself at `ip`. */
  verify(address: string, ip: string): void {
    this.#set(address, { ip, trust: 'verified' })
  }

  /** Records that something accepted a connection at `ip`, but did not identify itself as the server. */
  reject(address: string, ip: string): void {
    const hint = this.get(address)
    if (hint === undefined || (hint.trust === 'verified' && hint.ip !== ip)) return
    this.#hints.set(address, {
      ...this.#hints.get(address)!,
      trust: hint.ip === ip ? 'fallback' : 'preferred',
    })
  }

  #set(address: string, hint: Hint): void {
    if (address.startsWith('[') || isIP(address.replace(/:\d+$/, '')) !== 0) return
    const previous = this.get(address)
    for (const other of this.#hints.keys()) if (this.get(other) === undefined) this.#hints.delete(other)
    this.#hints.set(address, { ...hint, expiresAt: this.#clock.now() + HINT_TTL_MS })
    if (previous?.ip !== hint.ip || previous.trust !== hint.trust) this.#onChange(address, hint)
  }
}
