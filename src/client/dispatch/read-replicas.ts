import type { Clock } from '../../common/clock.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { Holdings } from '../../wire/exchange/fast-writes.ts'
import { kinshipOf } from '../../wire/admin/kinship.ts'
import type { TopologyUpdater } from '../search/updater.ts'
import type { MemberStreams } from './member-streams.ts'
import type { NodeStream } from './node-stream.ts'

/** How long to avoid a member that failed a read, in milliseconds. A silent stream is closed before this expires. */
const AVOID_MS = 3000

/** The interval between round-trip measurements while the client is reading, in milliseconds. */
const PROBE_INTERVAL_MS = 2000

/** The round-trip time is the minimum of this many samples, because a ping may be queued behind a large response. */
const SAMPLES = 3

/** The request id of a ping. Call ids start at 1. */
const PING_ID = 0

/** Errors caused by the request, which do not count against the member. */
const REQUEST_ERRORS: ReadonlySet<ErrorDetail['code']> = new Set([
  'INVALID_ARGUMENT',
  'COMPACTED',
  'UNAUTHENTICATED',
  'PERMISSION_DENIED',
])

interface RoundTrips {
  readonly samplesMs: number[]
  sentAt: number
  isPending: boolean
}

/** Chooses the member for each read with `readFrom: 'any'` or `'nearest'`. Driven by reads; it has no timer. */
export class ReadReplicas {
  readonly #policy: 'any' | 'nearest'
  readonly #members: MemberStreams
  readonly #updater: TopologyUpdater
  readonly #clock: Clock
  /** Keyed by node id, so that reconnecting does not reset it. */
  readonly #avoidedUntil = new Map<string, number>()
  readonly #roundTrips = new WeakMap<NodeStream, RoundTrips>()
  #turn: number

  /** @param random returns a number in [0, 1), used so that clients do not all start with the same member */
  constructor(
    policy: 'any' | 'nearest',
    members: MemberStreams,
    updater: TopologyUpdater,
    clock: Clock,
    random: () => number,
  ) {
    this.#policy = policy
    this.#members = members
    this.#updater = updater
    this.#clock = clock
    this.#turn = Math.floor(random() * 2 ** 16)
  }

  /**
   * Returns the streams to spread the next reads over (at least one). Also opens missing streams and sends any pings
   * that are due.
   *
   * @param main the stream used for all other calls. It represents the leader, and takes the reads that no member can
   *   serve.
   */
  candidates(main: NodeStream): readonly NodeStream[] {
    this.#members.open()
    const now = this.#clock.now()
    const usable = [...this.#members.streams].filter((stream) => this.#isUsable(stream, now))
    const isOther = ({ hello }: NodeStream): boolean => hello!.nodeId !== main.hello!.nodeId
    if (this.#policy === 'any') return [main, ...usable.filter(isOther)]
    const nearest = this.#nearest(usable, now)
    return [nearest !== undefined && isOther(nearest) ? nearest : main]
  }

  next(candidates: readonly NodeStream[]): NodeStream {
    return candidates[this.#turn++ % candidates.length]!
  }

  /** False if the node has turned out to belong to another cluster since its first hello. */
  isMember({ hello }: NodeStream): boolean {
    return hello !== undefined && kinshipOf(hello, this.#updater.cluster.ids) === 'same'
  }

  /**
   * Records that a member failed to serve a read.
   *
   * @param refusal its error response, if any
   */
  failed({ hello }: NodeStream, refusal?: ErrorDetail): void {
    if (hello === undefined || (refusal !== undefined && REQUEST_ERRORS.has(refusal.code))) return
    this.#avoidedUntil.set(hello.nodeId, this.#clock.now() + AVOID_MS)
  }

  /** Looks for a ping response among the holdings. */
  held(stream: NodeStream, holdings: readonly Holdings[]): void {
    const trips = this.#roundTrips.get(stream)
    if (!trips?.isPending || !holdings.some(({ notHeld }) => notHeld.includes(PING_ID))) return
    trips.isPending = false
    if (trips.samplesMs.push(this.#clock.now() - trips.sentAt) > SAMPLES) trips.samplesMs.shift()
  }

  /** A member that is stale or has no leader would refuse linearizable reads, and its stale reads would fall behind. */
  #isUsable(stream: NodeStream, now: number): boolean {
    const { hello, target } = stream
    const { topology } = this.#updater
    if (hello?.leader === undefined || stream.congested || !this.isMember(stream)) return false
    // The topology may have a newer hello, unless that came from another node behind a load balancer.
    const isOtherNode = topology.get(target.endpoint).hello?.nodeId !== hello.nodeId
    if (isOtherNode ? hello.isStale : topology.isAvoided(target.endpoint)) return false
    return (this.#avoidedUntil.get(hello.nodeId) ?? 0) <= now
  }

  #nearest(streams: readonly NodeStream[], now: number): NodeStream | undefined {
    let nearest: NodeStream | undefined
    let lowestMs = Infinity
    for (const stream of streams) {
      const ms = this.#roundTripMs(stream, now)
      if (ms < lowestMs) [nearest, lowestMs] = [stream, ms]
    }
    return nearest
  }

  /** Returns Infinity until the first ping has returned. Sends the next ping if one is due. */
  #roundTripMs(stream: NodeStream, now: number): number {
    let trips = this.#roundTrips.get(stream)
    if (trips === undefined)
      this.#roundTrips.set(stream, (trips = { samplesMs: [], sentAt: -Infinity, isPending: false }))
    if (!trips.isPending && now - trips.sentAt >= PROBE_INTERVAL_MS) {
      trips.sentAt = now
      trips.isPending = true
      stream.ping(PING_ID)
    }
    return Math.min(...trips.samplesMs)
  }
}
