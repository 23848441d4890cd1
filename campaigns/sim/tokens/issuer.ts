import { SWEEP_MS } from '../../../src/requests/call-guard.ts'
import type { Environment } from '../../../src/server/assembly.ts'
import { headerIn, type Issuer, NO_ISSUER } from '../../../src/wire/access/issuers.ts'
import type { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { WorldView } from '../world-view.ts'

export const ROTATING_ISSUER: Issuer = Object.freeze({
  ...NO_ISSUER,
  name: 'rotating',
  url: 'https://issuer.invalid',
  audience: 'balsa',
})

export interface IssuerKey {
  readonly kid: string
  readonly x: string
}

/** The withdrawals that one process of a node has fetched. The next process may find an older set on its disk. */
export interface SeenWithdrawals {
  readonly process: Process
  /** For each key, the last revision that a watch may deliver with it. Infinity during the delay that is allowed. */
  readonly keys: Map<IssuerKey, number>
}

/** An issuer of JSON Web Tokens. Real signatures are verified on other threads, so a signature is the key itself. */
export class SimulatedIssuer {
  isDown = false
  readonly withdrawn = new Set<IssuerKey>()
  /** By node, for its latest process. */
  readonly seen = new Map<string, SeenWithdrawals>()
  readonly #world: WorldView
  readonly #rng: Rng
  readonly #keys: IssuerKey[] = []

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'rotating issuer')
    this.#addKey('first')
  }

  get key(): IssuerKey {
    return this.#keys.at(-1)!
  }

  /** The token outlasts any run. */
  sign(sub: string): string {
    const { audience: aud, url: iss } = ROTATING_ISSUER
    const exp = Math.floor(this.#world.events.epochMs / 1000) + 86_400
    const encode = (part: object): string => Buffer.from(JSON.stringify(part)).toString('base64url')
    return `${encode({ alg: 'EdDSA', kid: this.key.kid })}.${encode({ aud, exp, iss, sub })}.${this.key.x}`
  }

  /** Signs with a new key from now on. If that reuses the id of the last one, it replaces it. */
  rotate(): void {
    const keepsId = this.#rng.chance(0.4)
    if (keepsId) this.withdrawn.add(this.key)
    this.#addKey(keepsId ? this.key.kid : `key ${this.#keys.length}`)
    this.#world.trace.note('issuer', () => `signs with ${JSON.stringify(this.key)}`)
    this.#world.countRequest(`issuer: rotations with ${keepsId ? 'the same' : 'a new'} id`)
  }

  withdrawOlderKeys(): void {
    this.#world.trace.note('issuer', () => 'withdraws its older keys')
    for (const key of this.#keys.slice(0, -1)) this.withdrawn.add(key)
  }

  /** Call once for each process of a node. */
  ioOf(process: Process): Environment['issuerIo'] {
    const seen: SeenWithdrawals = { process, keys: new Map() }
    this.seen.set(process.name, seen)
    if (this.isDown && this.#world.isInjectingFaults) this.#world.countRequest('issuer: starts in an outage')
    return {
      fetchKeySet: () => this.#fetch(seen),
      findSigner: async (token, keys) =>
        keys.find(({ kid, x }) => kid === headerIn(token)?.kid && token.endsWith(`.${x}`)),
    }
  }

  #addKey(kid: string): void {
    this.#keys.push({ kid, x: Buffer.from(this.#rng.bytes(32)).toString('base64url') })
  }

  /** A success takes no time, which stands for an issuer that publishes a key at least a round trip before using it. */
  async #fetch({ keys, process }: SeenWithdrawals): Promise<string> {
    this.#world.trace.note(
      process.name,
      () => `${this.isDown ? 'cannot fetch' : 'fetches'} the issuer's keys`,
    )
    if (this.isDown) {
      await process.sleep(this.#rng.exponential(100))
      if (this.#rng.chance(0.3)) return '<h1>Bad Gateway</h1>'
      throw new Error('connection refused')
    }
    const { clock } = process
    for (const key of this.withdrawn) {
      if (keys.has(key)) continue
      keys.set(key, Infinity)
      // Two timers, so that a pause or a clock jump leaves the node time for its sweep.
      clock.after(SWEEP_MS, () => clock.after(SWEEP_MS, () => keys.set(key, this.#world.ledger.revision)))
    }
    const published = this.#keys.filter((key) => !this.withdrawn.has(key))
    return JSON.stringify({ keys: published.map((key) => ({ kty: 'OKP', crv: 'Ed25519', ...key })) })
  }
}
