import type { ClientAccount } from '../../rpc/client-accounts.ts'

/** The number of keys per generation. A key with more than 2/CAPACITY of the load is never evicted. */
export const CAPACITY = 256

/** The number of clients tracked per key. */
const MAX_CLIENTS = 8

/** Keys are ranked by load, in which this many bytes count as one request. */
export const BYTES_PER_REQUEST = 1024

/** A `list` is the first page of a range read, and a `page` is a later one. */
export type Access = 'read' | 'write' | 'list' | 'page'

/** What was sampled for a key since it entered the sketch. The counts are scaled up to all requests. */
export interface Tally {
  reads: number
  writes: number
  lists: number
  bytes: number
  /** The part of `bytes` that range reads returned. */
  listedBytes: number
  samples: number
  /** Includes what the key may have had before it entered, so it is an upper bound. */
  load: number
  readonly clients: ClientTally[]
}

interface ClientTally {
  account: ClientAccount
  requests: number
  writes: number
  lists: number
  bytes: number
  /** Its load, including that of the client that it replaced. */
  rank: number
}

/**
 * Finds the busiest keys in constant memory with the Space-Saving algorithm (Metwally et al., 2005): new keys replace
 * the least busy ones and inherit their rank. The clients of each key are tracked in the same way.
 */
export class Sketch {
  readonly tallies = new Map<string, Tally>()
  /** No key outside the sketch has had more load than this. */
  #evictedLoad = 0

  add(key: string, access: Access, requests: number, bytes: number, account: ClientAccount): void {
    let tally = this.tallies.get(key)
    if (tally === undefined) {
      if (this.tallies.size >= CAPACITY) this.#evict()
      tally = {
        reads: 0,
        writes: 0,
        lists: 0,
        bytes: 0,
        listedBytes: 0,
        samples: 0,
        load: this.#evictedLoad,
        clients: [],
      }
      this.tallies.set(key, tally)
    }
    if (access === 'write') tally.writes += requests
    else tally.reads += requests
    if (access === 'list') tally.lists += requests
    if (access === 'list' || access === 'page') tally.listedBytes += bytes
    tally.bytes += bytes
    tally.samples++
    tally.load += requests + bytes / BYTES_PER_REQUEST
    addClient(tally.clients, account, access, requests, bytes)
  }

  /** Evicts the less busy half at once, so that a new key rarely needs a search. */
  #evict(): void {
    const loads = Float64Array.from(this.tallies.values(), ({ load }) => load).sort()
    this.#evictedLoad = loads[CAPACITY / 2 - 1]!
    for (const [key, { load }] of this.tallies) if (load <= this.#evictedLoad) this.tallies.delete(key)
  }
}

function addClient(
  clients: ClientTally[],
  account: ClientAccount,
  access: Access,
  requests: number,
  bytes: number,
): void {
  let client = clients.find((each) => each.account === account)
  if (client === undefined) {
    mergeClosed(clients)
    if (clients.length < MAX_CLIENTS)
      clients.push((client = { account, requests: 0, writes: 0, lists: 0, bytes: 0, rank: 0 }))
    else {
      client = clients.reduce((a, b) => (b.rank < a.rank ? b : a))
      client.account = account
      client.requests = client.writes = client.lists = client.bytes = 0
    }
  }
  client.requests += requests
  if (access === 'write') client.writes += requests
  else if (access === 'list') client.lists += requests
  client.bytes += bytes
  client.rank += requests + bytes / BYTES_PER_REQUEST
}

/** Replaces closed connections with their groups, so that many short connections add up. */
function mergeClosed(clients: ClientTally[]): void {
  for (let i = clients.length - 1; i >= 0; i--) {
    const closed = clients[i]!
    const { group } = closed.account
    if (group === undefined) continue
    const merged = clients.find(({ account }) => account === group)
    if (merged === undefined) closed.account = group
    else {
      for (const count of ['requests', 'writes', 'lists', 'bytes', 'rank'] as const)
        merged[count] += closed[count]
      clients.splice(i, 1)
    }
  }
}
