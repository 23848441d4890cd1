import { setTimeout as sleep } from 'node:timers/promises'
import { DialedConnection } from '../src/rpc/dialed-connection.ts'
import type { Api, Cluster } from './clusters/cluster.ts'
import { requireNone } from './failed-run.ts'
import { usageOf } from './processes.ts'
import { slowestPutDuring } from './put-probe.ts'
import { percentileOf } from './statistics.ts'
import { put, WATCH_CLIENTS, type WatchListener } from './watch-clients.ts'

export interface WatchLoad {
  /** A multiple of `matches`. Half watch a key, and half its prefix. */
  readonly watches: number
  readonly connections: number
  /** The number of watches that each put matches. */
  readonly matches: number
  /** Puts per second. */
  readonly rate: number
  /** At least 4, because a value starts with the number of its put. */
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
}

/** Times are in milliseconds. CPU time and memory are those of the node with the watches. */
export interface WatchBenchResult {
  readonly system: string
  readonly api: Api
  readonly watches: number
  /** From the time at which a put was due to be sent until an event's arrival, over all events. */
  readonly p50: number
  readonly p99: number
  readonly max: number
  readonly events: number
  /** Includes the puts. */
  readonly cpuMicrosecondsPerEvent: number
  /** The growth of the resident set from opening the watches. */
  readonly kilobytesPerWatch: number
  readonly openMs: number
  /** The slowest put to another key while the watches open, and after all connections close simultaneously. */
  readonly slowestPutWhileOpening: number
  readonly slowestPutWhileClosing: number
}

/** Connections take turns to open this many watches, because real clients do not open theirs one after another. */
const WATCHES_PER_ROUND = 5
/** Waiting ends after this long without progress, in milliseconds. */
const STALL_MS = 10_000
const CLOSING_MS = 1000

/**
 * Puts at the leader, and watches on a follower if there is one.
 * @throws Error unless every event arrives exactly once
 */
export async function measureWatchOf(
  system: Cluster,
  load: WatchLoad,
  log: (text: string) => void,
): Promise<WatchBenchResult> {
  const { watches, matches, rate, valueBytes, warmUp, seconds } = load
  const leader = await system.leader()
  const node = system.nodes.find(({ id }) => id !== leader.id) ?? leader
  const usage = () => usageOf(node.pid) ?? { cpuMs: NaN, rssBytes: NaN }
  const report = (text: string): void => log(`${system.name}, ${system.api} API: ${text}`)
  const [firstMeasured, puts] = [warmUp * rate, (warmUp + seconds) * rate]
  using writer = new DisposableConnection(leader.address, { windowBytes: 2 ** 20 })
  using watchers = new Watchers(system.api, node.address, load, puts)

  const putNumber = (number: number): Promise<void> => {
    const value = Buffer.alloc(valueBytes, 'x')
    value.writeUInt32BE(number)
    return put(writer, system.kv.put.path, keyOf(watchers.groupOfPut(number)), value)
  }
  const slowestPut = (work: () => Promise<void>): Promise<number> =>
    slowestPutDuring(leader.address, system.kv.put.path, work)

  report(`opening ${watches} watches on ${load.connections} connections`)
  let [empty, openedFrom] = [usage(), 0]
  const slowestPutWhileOpening = await slowestPut(() => {
    ;[empty, openedFrom] = [usage(), performance.now()]
    return watchers.open(report)
  })
  const [opened, startedAt] = [usage(), performance.now()]
  report(`opened in ${Math.round(startedAt - openedFrom)} ms, with ${opened.cpuMs - empty.cpuMs} ms of CPU`)

  // An open loop: a late put does not delay the next, and its lateness counts as latency.
  const dueAt = (number: number): number => startedAt + (number * 1000) / rate
  let warm = opened
  for (let number = 0; number < puts && watchers.failure === undefined; number++) {
    while (performance.now() < dueAt(number)) await sleep(dueAt(number) - performance.now())
    if (number === firstMeasured) warm = usage()
    if (number % rate === 0)
      report(`${number < firstMeasured ? 'warming up' : 'measuring'}, ${watchers.received} events so far`)
    putNumber(number).catch((error: Error) => watchers.failed(error.message))
  }
  await watchers.waitForPuts(puts)
  const cpuMs = usage().cpuMs - warm.cpuMs
  requireNone(watchers.arrivals.length - watchers.received, `events of ${system.name} were missing`)
  requireNone(watchers.unexpected, `events of ${system.name} arrived again, or at the wrong watch`)

  report('closing all connections')
  const slowestPutWhileClosing = await slowestPut(() => {
    watchers[Symbol.dispose]()
    return sleep(CLOSING_MS)
  })

  const latencies = watchers.arrivals
    .subarray(firstMeasured * matches, puts * matches)
    .map((at, index) => at - dueAt(firstMeasured + Math.floor(index / matches)))
    .sort()
  return {
    system: system.name,
    api: system.api,
    watches,
    p50: percentileOf(latencies, 50),
    p99: percentileOf(latencies, 99),
    max: percentileOf(latencies, 100),
    events: latencies.length,
    cpuMicrosecondsPerEvent: (cpuMs * 1000) / latencies.length,
    kilobytesPerWatch: (opened.rssBytes - empty.rssBytes) / watches / 1024,
    openMs: startedAt - openedFrom,
    slowestPutWhileOpening,
    slowestPutWhileClosing,
  }
}

class DisposableConnection extends DialedConnection implements Disposable {
  [Symbol.dispose](): void {
    this.close()
  }
}

/** The watches, in groups that match the same key. The members of a group are spread over the connections. */
class Watchers implements WatchListener, Disposable {
  /** When each put's event arrived at each member of its group; Infinity until then. */
  readonly arrivals: Float64Array
  received = 0
  unexpected = 0
  failure: string | undefined
  readonly #api: Api
  readonly #load: WatchLoad
  readonly #groups: number
  readonly #connections: DialedConnection[]
  #opened = 0

  constructor(api: Api, address: string, load: WatchLoad, puts: number) {
    this.#api = api
    this.#load = load
    this.#groups = load.watches / load.matches
    this.arrivals = new Float64Array(puts * load.matches).fill(Infinity)
    this.#connections = Array.from(
      { length: load.connections },
      () => new DialedConnection(address, { windowBytes: 2 ** 20 }),
    )
  }

  /** Multiplies by a prime, so that consecutive puts reach different connections. */
  groupOfPut(number: number): number {
    return (number * 7919) % this.#groups
  }

  async open(report: (text: string) => void): Promise<void> {
    const { watches, connections } = this.#load
    const perConnection = Math.ceil(watches / connections)
    const clients = this.#connections.map((connection) => WATCH_CLIENTS[this.#api](connection, this))
    for (let from = 0, requested = 0; from < perConnection; from += WATCHES_PER_ROUND) {
      for (const [index, startWatch] of clients.entries()) {
        const first = index * perConnection
        const end = Math.min(first + from + WATCHES_PER_ROUND, first + perConnection, watches)
        for (let watch = first + from; watch < end; watch++, requested++) {
          const group = watch % this.#groups
          const isPrefix = Math.floor(watch / this.#groups) % 2 === 1
          startWatch(watch, isPrefix ? prefixOf(group) : keyOf(group), isPrefix)
        }
      }
      await this.#waitFor(() => this.#opened, requested)
      if (this.#opened < requested) throw new Error(`only ${this.#opened} of ${watches} watches opened`)
      if ((from + WATCHES_PER_ROUND) % (5 * WATCHES_PER_ROUND) === 0) report(`${requested} watches open`)
    }
  }

  /** Waits until the events of this many puts have arrived, or no more arrive. */
  waitForPuts(puts: number): Promise<void> {
    return this.#waitFor(() => this.received, puts * this.#load.matches)
  }

  opened(): void {
    this.#opened++
  }

  event(watch: number, value: Buffer): void {
    const number = value.readUInt32BE()
    const index = number * this.#load.matches + Math.floor(watch / this.#groups)
    if (watch % this.#groups !== this.groupOfPut(number) || this.arrivals[index] !== Infinity)
      this.unexpected++
    else {
      this.arrivals[index] = performance.now()
      this.received++
    }
  }

  failed(reason: string): void {
    this.failure ??= reason
  }

  [Symbol.dispose](): void {
    for (const connection of this.#connections.splice(0)) connection.close()
  }

  async #waitFor(count: () => number, target: number): Promise<void> {
    for (let last = -1, changedAt = 0; ; await sleep(2)) {
      if (this.failure !== undefined) throw new Error(this.failure)
      if (count() !== last) [last, changedAt] = [count(), performance.now()]
      if (last >= target || performance.now() - changedAt > STALL_MS) return
    }
  }
}

function prefixOf(group: number): Buffer {
  return Buffer.from(`watched/${group}/`)
}

function keyOf(group: number): Buffer {
  return Buffer.from(`watched/${group}/key`)
}
