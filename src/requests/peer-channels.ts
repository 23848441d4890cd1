import type { NodeId } from '../raft/types.ts'
import type { Members } from '../replica/membership/members.ts'
import type { Channel } from '../rpc/channel.ts'
import { grpcError } from '../rpc/grpc-errors.ts'
import type { StreamStatus } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import type { CallStatus } from '../rpc/trailers.ts'
import { type ErrorDetail, errorIn, refusal } from '../wire/errors/error-detail.ts'
import type { UnaryMethod } from '../wire/services.ts'
import { type Clock, systemClock } from '../common/clock.ts'

/** A channel to another node, over gRPC or a simulated network. */
export type PeerChannel = Pick<Channel, 'address' | 'call' | 'close' | 'stream'>

/** Nothing listens here, so a call to a node without an address fails like a call to a node that is down. */
const UNREACHABLE_ADDRESS = '127.0.0.1:0'

/** A stopping peer closes its transport first, so its responses are still read for this many milliseconds. */
const LAST_RESPONSES_MS = 250

/**
 * Channels for calls to other nodes. They use peer addresses, because client addresses may be unreachable from here,
 * for example with published container ports.
 */
export class PeerChannels {
  readonly #members: Pick<Members, 'others'>
  readonly #open: (address: string) => PeerChannel
  readonly #clock: Clock
  readonly #channels = new Map<NodeId, PeerChannel>()

  constructor(
    members: Pick<Members, 'others'>,
    open: (address: string) => PeerChannel,
    clock: Clock = systemClock(),
  ) {
    this.#clock = clock
    this.#members = members
    this.#open = open
  }

  /** A removed leader may still be called briefly, until a new one is elected. */
  to(id: NodeId): PeerChannel {
    const existing = this.#channels.get(id)
    const address = this.#members.others.get(id)
    if (existing !== undefined && (address === undefined || existing.address === address)) return existing
    existing?.close()
    const channel = this.#open(address ?? UNREACHABLE_ADDRESS)
    this.#channels.set(id, channel)
    return channel
  }

  /**
   * Sends this node's own request to another node, which skips permission checks for it. Rejects with an Error that
   * is also a `CallStatus`.
   */
  async invoke<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    id: NodeId,
    timeoutMs: number,
  ): Promise<Response> {
    const response = await new Promise<Uint8Array>((resolve, reject) => {
      const fail = (cause: CallStatus): void => {
        timer.cancel()
        reject(Object.assign(new Error(cause.details), cause))
      }
      const call = this.to(id).call(method.path, method.requestSerialize(request), timeoutMs, {
        succeeded(bytes) {
          timer.cancel()
          resolve(bytes)
        },
        failed: (cause, trailers) => fail(grpcError(errorIn(trailers) ?? unreachableError(cause, id))),
      })
      const timer = this.#clock.after(timeoutMs, () => {
        call.abort()
        fail({ code: status.DEADLINE_EXCEEDED, details: `${id} did not respond in time` })
      })
    })
    return method.responseDeserialize(Buffer.from(response))
  }

  /** Call when the transport loses its connection to a peer. Soon fails the calls to that peer; the next one reconnects. */
  lost(id: NodeId): void {
    const channel = this.#channels.get(id)
    if (channel === undefined) return
    this.#channels.delete(id)
    this.#clock.after(LAST_RESPONSES_MS, () => channel.close())
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.close()
  }
}

/**
 * Returns the error for a call that got no response. The outcome is unknown, unless the request definitely did not
 * arrive.
 */
export function unreachableError(cause: StreamStatus, leader: NodeId): ErrorDetail {
  if (cause.diagnosis === 'METHOD_UNKNOWN')
    return refusal(
      'UNAVAILABLE',
      `the leader, ${leader}, runs an older release: ${cause.details}`,
      'OLDER_RELEASE',
    )
  const timedOut = cause.code === status.DEADLINE_EXCEEDED
  return {
    code: timedOut ? 'TIMEOUT' : 'UNAVAILABLE',
    message: `the leader, ${leader}, ${timedOut ? 'did not respond in time' : `could not be reached: ${cause.details}`}`,
    notExecuted: cause.unprocessed === true,
    leader: undefined,
  }
}
