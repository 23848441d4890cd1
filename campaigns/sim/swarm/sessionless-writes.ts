import { errors } from '../../../src/api/etcd/errors.ts'
import type { ApplyResult } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import { LEADER_WAIT_MS, NO_LEADER_TIMEOUTS } from '../../../src/requests/resender.ts'
import type { Headers } from '../../../src/rpc/http2/headers.ts'
import type { Dial, StreamStatus } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { errorIn } from '../../../src/wire/errors/error-detail.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { callOver } from '../engine/unary.ts'
import type { SimulatedNode } from '../node.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import { etcdLeaseGrant, forBalsa, forEtcd, kvWrite, type Translation } from '../workload/unary-apis.ts'
import type { WorldView } from '../world-view.ts'
import type { Excuse } from '../checks.ts'

const KEY = `${UNTRACKED_PREFIX}once`
const COUNTER = Buffer.from(`${UNTRACKED_PREFIX}once counted`)
const FIRST_LEASE = 2n ** 60n

/** Too large for the shared stream. It is only compared with, so that it does not fill the state. */
const LARGE_BYTES = 257 * 1024

const markOf = (number: number): string => `sessionless ${number};`

/** Each write has its number in its log entry. */
type Kind = readonly [weight: number, (number: number) => Translation]

const SMALL_KINDS: readonly Kind[] = [
  [3, (number) => forEtcd({ type: 'put', key: KEY, value: markOf(number) })],
  [1, (number) => forEtcd({ type: 'delete', key: KEY + markOf(number) })],
  [1, (number) => etcdLeaseGrant(FIRST_LEASE + BigInt(number))],
  [
    2,
    (number) =>
      forEtcd({
        type: 'transaction',
        key: KEY,
        expected: { absent: true },
        value: markOf(number),
        prefix: `${KEY}/`,
      }),
  ],
  [2, (number) => forBalsa({ type: 'put', key: KEY, value: markOf(number) })],
  [1, (number) => forBalsa({ type: 'putMany', puts: [[KEY, markOf(number)]] })],
  [
    3,
    (number) =>
      kvWrite({ type: 'increment', key: COUNTER, value: Buffer.from(`${number}`), increment: 'int64' }),
  ],
  [1, (number) => kvWrite({ type: 'grantLease', lease: FIRST_LEASE + BigInt(number), ttlMs: 500 })],
  [1, (number) => kvWrite({ type: 'revokeLease', lease: FIRST_LEASE + BigInt(number) })],
]

const ALL_KINDS: readonly Kind[] = [
  ...SMALL_KINDS,
  [
    1,
    (number) =>
      kvWrite({
        type: 'cas',
        key: Buffer.from(KEY + markOf(number)),
        expected: { type: 'value', value: Buffer.alloc(LARGE_BYTES) },
        newValue: COUNTER,
      }),
  ],
]

interface Write {
  readonly name: string
  result?: ApplyResult
  refusal?: string
}

/**
 * Sends bursts of writes without sessions to all nodes, through both APIs, and follows each one in the log. None may have
 * two entries, a refused one may not take effect, and a response must come from the write's own entry. A node may report
 * an unknown outcome or the lack of a leader only for the reasons that docs/grpc-behavior.md lists.
 */
export class SessionlessWrites {
  /** The number of calls that await a response. */
  pending = 0
  /** The size of all large writes so far. */
  largeBytes = 0
  readonly #world: WorldView
  readonly #rng: Rng
  readonly #dial: Dial
  readonly #writes = new Map<number, Write>()
  #lastIndex = 0

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'sessionless writes')
    this.#dial = world.network.dialer(new Process('sessionless', world.events), CLIENT_STALL_TIMEOUT_MS)
  }

  /**
   * Sends a few writes to each node within this many milliseconds.
   *
   * @param survivors the nodes that stay with a working majority, so that they cannot run out of time
   */
  burst(withinMs: number, survivors: readonly SimulatedNode[] = []): void {
    // On a narrow link, the copies of two large writes can take longer than any call waits.
    const needsRoom = survivors.length > 0 && this.#world.plan.swarm!.features.has('bandwidth')
    const kinds = this.#world.excuse('small writes on a narrow link', needsRoom) ? SMALL_KINDS : ALL_KINDS
    for (const node of this.#world.nodes) {
      for (let i = 0; i < 3; i++) {
        this.pending++
        this.#world.events.after(this.#rng.between(0, withinMs), () =>
          this.#send(node, kinds, survivors.includes(node)),
        )
      }
    }
  }

  applied(entry: LogEntry, result: ApplyResult): void {
    if (entry.index <= this.#lastIndex || entry.kind !== EntryKind.Command) return
    this.#lastIndex = entry.index
    const write = this.#writes.get(numberIn(entry))
    if (write === undefined) return
    if (write.result !== undefined)
      this.#world.broken('applied once', `${write.name} was applied again at entry ${entry.index}`)
    write.result = result
    this.#checkRefusal(write)
  }

  #send(node: SimulatedNode, kinds: readonly Kind[], isSurvivor: boolean): void {
    const [world, rng] = [this.#world, this.#rng]
    const number = this.#writes.size + 1
    const translation = rng.weighted(kinds, ([weight]) => weight)[1](number)
    const { path, request } = translation
    if (request.length > LARGE_BYTES) this.largeBytes += request.length
    const write: Write = { name: `write ${number} (${path} at ${node.id})` }
    this.#writes.set(number, write)
    const needsLeader = !isSurvivor && rng.chance(0.2)
    const waitMs = needsLeader ? NO_LEADER_TIMEOUTS * world.plan.electionMs : LEADER_WAIT_MS
    const findExcuse = this.#watch(node, isSurvivor ? Infinity : waitMs)
    // A node that catches up may be removed or stale so briefly that it has recovered when its refusal arrives.
    let refusalExcuse: Excuse | undefined = needsLeader ? 'the call requires a leader' : undefined
    const unsubscribe = node.replica?.events.stale.observe((state) => {
      if (state !== 'current' && !isSurvivor) refusalExcuse ??= 'the node is stale'
    })
    const sentAt = world.events.now
    let isOver = false
    const end = (): void => {
      unsubscribe?.()
      if (!isOver) this.pending--
      isOver = true
    }
    world.checked('writes without a session')
    world.trace.note('sessionless', () => `sends ${write.name}`)
    const headers = needsLeader ? ([['hasleader', 'true']] as const) : []
    const call = callOver(this.#dial, clientAddress(node.id), path, request, headers, {
      succeeded: (response) => {
        end()
        this.#checkResponse(write, translation.parseResponse(response).revision)
      },
      failed: (reason, trailers) => {
        end()
        // The node itself is gone.
        if (trailers === undefined) return
        const { isRefusal, isOutage } = classify(reason, trailers)
        if (isRefusal) write.refusal = reason.details
        this.#checkRefusal(write)
        if (!isOutage) return
        if (node.unservedAt >= sentAt) refusalExcuse = 'the node cannot serve'
        // The node may have lacked a leader since before the call.
        const excuse = findExcuse() ?? (isRefusal ? refusalExcuse : undefined)
        if (excuse !== undefined) world.excuse(excuse)
        else world.broken('failover', `${write.name} failed needlessly: ${reason.details}`)
      },
    })
    if (!rng.chance(0.15)) return
    world.events.after(rng.exponential(rng.pick([20, 300])), () => {
      if (!isOver) call.abort()
      end()
    })
  }

  /** Returns a function that finds the node's reason, if it has had one, to give up on a write that is sent now. */
  #watch(node: SimulatedNode, waitMs: number): () => Excuse | undefined {
    const { replica } = node
    if (replica === undefined || replica.servingGuard.refusal !== undefined)
      return () => 'the node cannot serve'
    const { machine, scheduler } = replica
    const deadline = scheduler.clock.now() + waitMs
    const wasStale = replica.isStale
    return () => {
      if (node.replica !== replica || replica.isStopping || replica.machine !== machine)
        return 'the node stopped or got a snapshot'
      if (replica.servingGuard.refusal !== undefined) return 'the node cannot serve'
      if (waitMs < Infinity && (wasStale || replica.isStale)) return 'the node is stale'
      return scheduler.clock.now() >= deadline ? 'the call has waited long enough' : undefined
    }
  }

  /** @param revision 0 if the response does not have that of the write */
  #checkResponse({ name, result }: Write, revision: number): void {
    if (result === undefined || 'code' in result || (revision !== 0 && revision !== result.revision))
      this.#world.broken('acknowledged writes', `${name} got a response that is not its entry's result`)
  }

  #checkRefusal({ name, refusal, result }: Write): void {
    if (refusal !== undefined && result !== undefined && !('code' in result))
      this.#world.broken('no false failure', `${name} was applied, but refused: ${refusal}`)
  }
}

/** Returns the number of the write in an entry. For other entries, it is one that no write has. */
function numberIn({ data }: LogEntry): number {
  const { operation } = decodeCommand(data)
  if (operation.type === 'grantLease' || operation.type === 'revokeLease')
    return Number(operation.lease - FIRST_LEASE)
  if (operation.type === 'increment' && COUNTER.equals(operation.key))
    return Number(Buffer.from(operation.value).toString())
  return Number(/sessionless (\d+);/.exec(Buffer.from(data.subarray(0, 256)).toString('latin1'))?.[1])
}

/** An outage is an unknown outcome or the lack of a leader, as opposed to the refusal of a guard. */
function classify(
  { code, details }: StreamStatus,
  trailers: Headers,
): { isRefusal: boolean; isOutage: boolean } {
  const error = errorIn(trailers)
  const isOutage = code === status.UNAVAILABLE || error?.code === 'NOT_LEADER' || error?.notExecuted === false
  return { isOutage, isRefusal: error?.notExecuted ?? (!isOutage || details === errors.noLeader.message) }
}
