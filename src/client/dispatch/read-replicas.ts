import type { Clock } from '../../clock.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { Holdings } from '../../wire/fast-writes.ts'
import { kinshipOf } from '../../wire/kinship.ts'
import type { FollowedCluster } from './followed-cluster.ts'
import type { MemberStreams } from './member-streams.ts'
import { type NodeStream, PING } from './node-stream.ts'

/** A member that failed a read gets no other for this long, in milliseconds. A silent stream is closed before that. */
const AVOID_MS = 3000

/** The interval of round-trip measurements while the client reads, in milliseconds. */
const PROBE_MS = 2000

/** The round-trip time is the lowest of this many measurements, because a ping may wait behind a large response. */
const SAMPLES = 3

/** The id of a ping. Those of calls begin at 1. */
const PING_ID = 0

/** Errors that are about the request, and say nothing against the member. */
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

/** Chooses the member for each read of a client with `readFrom: 'any'` or `'nearest'`. It has no timer: reads drive it. */
export class ReadReplicas {
  readonly #policy: 'any' | 'nearest'
  readonly #members: MemberStreams
  readonly #cluster: FollowedCluster
  readonly #clock: Clock
  /** By node id, so that a new connection does not end it. */
  readonly #avoidedUntil = new Map<string, number>()
  readonly #roundTrips = new WeakMap<NodeStream, RoundTrips>()
  #turn: number

  /** @param random in [0, 1): keeps clients from all beginning with the same member */
  constructor(
    policy: 'any' | 'nearest',
    members: MemberStreams,
    cluster: FollowedCluster,
    clock: Clock,
    random: () => number,
  ) {
    this.#policy = policy
    this.#members = members
    this.#cluster = cluster
    this.#clock = clock
    this.#turn = Math.floor(random() * 2 ** 16)
  }

  /**
   * The streams that share the next reads; at least one. Also opens missing streams, and sends the pings that are due.
   *
   * @param main the stream in use for all other calls. It stands for the leader, and takes the reads that no member can.
   */
  candidates(main: NodeStream): readonly NodeStream[] {
    // The fallback must be the leader: another node may not have the revision of a scan that began elsewhere.
    if (!main.serving) return [main]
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

  /** False if the node has turned out to belong to another cluster since it first said hello. */
  isMember({ hello }: NodeStream): boolean {
    return hello !== undefined && kinshipOf(hello, this.#cluster.ids) === 'same'
  }

  /** A member did not serve a read. @param refusal its response, if it sent an error */
  failed({ hello }: NodeStream, refusal?: ErrorDetail): void {
    if (hello === undefined || (refusal !== undefined && REQUEST_ERRORS.has(refusal.code))) return
    this.#avoidedUntil.set(hello.nodeId, this.#clock.now() + AVOID_MS)
  }

  /** The response to a ping may be among these. */
  held(stream: NodeStream, holdings: readonly Holdings[]): void {
    const trips = this.#roundTrips.get(stream)
    if (!trips?.isPending || !holdings.some(({ notHeld }) => notHeld.includes(PING_ID))) return
    trips.isPending = false
    if (trips.samplesMs.push(this.#clock.now() - trips.sentAt) > SAMPLES) trips.samplesMs.shift()
  }

  /** A member that knows no leader would refuse linearizable reads, and its stale ones would only get older. */
  #isUsable(stream: NodeStream, now: number): boolean {
    const { hello } = stream
    if (hello?.leader === undefined || stream.congested || !this.isMember(stream)) return false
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

  /** Infinity until the first ping has returned. Sends the next one if it is due. */
  #roundTripMs(stream: NodeStream, now: number): number {
    let trips = this.#roundTrips.get(stream)
    if (trips === undefined)
      this.#roundTrips.set(stream, (trips = { samplesMs: [], sentAt: -Infinity, isPending: false }))
    if (!trips.isPending && now - trips.sentAt >= PROBE_MS) {
      trips.sentAt = now
      trips.isPending = true
      stream.add({ id: PING_ID, body: PING }, 0)
      stream.flush()
    }
    return Math.min(...trips.samplesMs)
  }
}
