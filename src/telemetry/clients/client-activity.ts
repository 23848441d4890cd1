import { type Clock, timeOfDay } from '../../common/clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ClientAccount } from '../../rpc/client-accounts.ts'
import type { SlowRequest, SlowStage } from '../../wire/admin/clients.ts'
import { decodeCommand } from '../../wire/log/command.ts'
import type { ClientRequest } from '../../wire/exchange/frames.ts'
import { EncodedEntries, type ReadRequest, type ReadResponse } from '../../wire/keys/reads.ts'
import type { Command, CommandResult } from '../../wire/types.ts'
import type { Request } from '../../requests/request.ts'
import { HotKeys } from './hot-keys.ts'
import { type KeyUses, MAX_KEY_BYTES, usesOfRead, usesOfWrite } from './key-uses.ts'
import { nameOf } from '../../kv/access/identity.ts'

/** A range of at least this many bytes is always recorded. Reading it costs far more than that. */
const LARGE_RANGE_BYTES = 16 * 1024

export const MAX_SLOW_REQUESTS = 128

/**
 * The maximum number of slow requests recorded per second, and per client in that second. A stall makes thousands of
 * requests slow at once, which would push out everything else.
 */
const MAX_SLOW_PER_SECOND = 16
const MAX_SLOW_PER_CLIENT = 2

/** The maximum number of leases counted per connection. */
const MAX_LEASES = 10_000

/** A connection's ended leases are forgotten after this many additions, or as many as it had. */
const MIN_PRUNE_INTERVAL = 64

export interface ClientActivityDeps {
  readonly id: NodeId
  readonly clock: Clock
  readonly hasLease: (id: bigint) => boolean
}

/** What this node's clients do beyond the counters in their accounts: their keys, leases and slow requests. */
export class ClientActivity {
  readonly hotKeys = new HotKeys()
  /** Oldest first. */
  readonly slowRequests: SlowRequest[] = []
  readonly #deps: ClientActivityDeps
  readonly #leases = new WeakMap<ClientAccount, { readonly ids: Set<bigint>; untilPrune: number }>()
  /** The addresses of the slow requests recorded in the current second. */
  #slowAddresses: string[] = []
  #slowSecondEndsAt = -Infinity

  constructor(deps: ClientActivityDeps) {
    this.#deps = deps
  }

  /** Call for every request from a client of this node. Most only cost a decrement. */
  finished(request: Request, account: ClientAccount, now: number): void {
    const { hotKeys } = this
    const { body, method, result } = request
    if (now >= hotKeys.rotatesAt) hotKeys.rotate(now)
    // Some administrative methods are reads too, but not of keys.
    if (method.name === undefined) return
    if (method.kind === 'read')
      return this.#read(body as ReadRequest, result as ReadResponse | undefined, account)
    if (method.kind !== 'command') return
    if (method.name === 'GrantLease') {
      const lease = (result as CommandResult | undefined)?.lease
      if (lease !== undefined) this.#addLeases(account, [lease])
    } else if (--hotKeys.keySampler.countdown === 0) {
      const weight = hotKeys.keySampler.take()
      hotKeys.add(usesOf(request), weight, account)
    }
  }

  /** Call for requests that this node relays without seeing their results. Throws a WireError for an invalid one. */
  relayed(requests: readonly ClientRequest[], account: ClientAccount): void {
    const { hotKeys } = this
    hotKeys.rotate(this.#deps.clock.now())
    for (const { body } of requests) {
      if (body.type === 'read') this.#read(body, undefined, account)
      else if (body.type === 'command' && --hotKeys.keySampler.countdown === 0) {
        const weight = hotKeys.keySampler.take()
        hotKeys.add(usesOfWrite(decodeCommand(body.command).operation), weight, account)
      }
    }
  }

  slow(request: Request, details: Pick<SlowRequest, 'method' | 'error'>, stages: readonly SlowStage[]): void {
    const { clock, id } = this.#deps
    const { account, address = '', user = '' } = request
    const now = clock.now()
    if (now >= this.#slowSecondEndsAt) [this.#slowAddresses, this.#slowSecondEndsAt] = [[], now + 1000]
    const recorded = this.#slowAddresses
    if (recorded.length >= MAX_SLOW_PER_SECOND) return
    if (recorded.filter((other) => other === address).length >= MAX_SLOW_PER_CLIENT) return
    recorded.push(address)
    const key = usesOf(request).at(0)?.key ?? new Uint8Array(0)
    const count = this.slowRequests.push({
      ...details,
      atMs: Math.round(timeOfDay(clock)),
      node: id,
      client: account === undefined ? '' : clientId(id, account),
      address,
      user: nameOf(user) ?? '',
      name: account?.name ?? '',
      // A copy, because the key is a view of the whole request.
      key: Uint8Array.from(key.subarray(0, MAX_KEY_BYTES)),
      truncated: key.length > MAX_KEY_BYTES,
      micros: stages.reduce((sum, { micros }) => sum + micros, 0),
      stages,
    })
    if (count > MAX_SLOW_REQUESTS) this.slowRequests.shift()
  }

  /** The number of existing leases that a connection has granted or renewed. */
  leasesOf(account: ClientAccount): number {
    const ids = this.#leases.get(account)?.ids
    if (ids === undefined) return 0
    for (const id of ids) if (!this.#deps.hasLease(id)) ids.delete(id)
    return ids.size
  }

  #read(body: ReadRequest, response: ReadResponse | undefined, account: ClientAccount): void {
    const { hotKeys } = this
    const { leases, range } = body
    if (leases !== undefined) return leases.renew ? this.#addLeases(account, leases.leases) : undefined
    const entries = response?.entries
    const isLarge =
      range !== undefined && entries instanceof EncodedEntries && entries.size >= LARGE_RANGE_BYTES
    const sampler = range === undefined ? hotKeys.keySampler : hotKeys.rangeSampler
    if (isLarge) hotKeys.add(usesOfRead(body, response), 1, account)
    else if (--sampler.countdown === 0) hotKeys.add(usesOfRead(body, response), sampler.take(), account)
  }

  #addLeases(account: ClientAccount, added: readonly bigint[]): void {
    let leases = this.#leases.get(account)
    if (leases === undefined)
      this.#leases.set(account, (leases = { ids: new Set(), untilPrune: MIN_PRUNE_INTERVAL }))
    for (const id of added) {
      if (leases.ids.has(id)) continue
      if (--leases.untilPrune === 0) leases.untilPrune = Math.max(MIN_PRUNE_INTERVAL, this.leasesOf(account))
      if (leases.ids.size < MAX_LEASES) leases.ids.add(id)
    }
  }
}

export function clientId(node: NodeId, { number }: ClientAccount): string {
  return `${node}-${number}`
}

function usesOf({ body, method, result }: Request): KeyUses {
  if (method.name === undefined) return []
  if (method.kind === 'read') return usesOfRead(body as ReadRequest, result as ReadResponse | undefined)
  if (method.kind !== 'command') return []
  return usesOfWrite((body as Command).operation, (result as CommandResult | undefined)?.succeeded)
}
