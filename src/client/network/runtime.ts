import { type Clock, sleep } from '../../common/clock.ts'
import type { MessageListener, MessageStream } from '../../rpc/message-stream.ts'
import type { MembersRequest, MembersResponse } from '../../wire/admin/members.ts'
import type { IssueTokenRequest, IssueTokenResponse } from '../../wire/unary/access-control.ts'
import type { StatusResponse, TransferLeadershipResponse } from '../../wire/admin/cluster.ts'
import type { TokenRenewal } from '../access/token-renewal.ts'

/** Connects to nodes, over gRPC or a simulated network. */
export interface Connector {
  /**
   * Opens an Exchange stream to `endpoint` (host:port). The stream is usable immediately. The listener is never
   * called before this returns.
   */
  connect(endpoint: string, listener: MessageListener): MessageStream
  /**
   * Like `connect`, but opens a Watch stream, which may share its connection with others.
   *
   * @param dialedAfter rules out connections that are older than this time of the runtime's clock
   */
  watch(endpoint: string, listener: MessageListener, dialedAfter?: number): MessageStream
  /**
   * Fetches one node's status. Rejects with UnavailableError if it does not respond within `timeoutMs`. Any other
   * error is a local failure. With `surveyMs`, the node also queries the other members, and waits that long for them.
   */
  status(
    endpoint: string,
    timeoutMs: number,
    signal?: AbortSignal,
    surveyMs?: number,
  ): Promise<StatusResponse>
  /** Lists or changes the members through one node, which forwards to the leader. Rejects like `status`. */
  askMembers(
    endpoint: string,
    request: MembersRequest,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<MembersResponse>
  /** Requests a token from one node. Rejects like `status`. */
  issueToken(
    endpoint: string,
    request: IssueTokenRequest,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<IssueTokenResponse>
  /**
   * Requests a leadership transfer to `to` through one node. Rejects like `status`, or with TimeoutError if no node
   * took over.
   */
  transferLeadership(
    endpoint: string,
    to: string,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<TransferLeadershipResponse>
  /**
   * Reports that the node last reached at an endpoint cannot serve. Its name may have other addresses.
   *
   * @internal
   */
  demote?(endpoint: string): void
}

/** The client's access to the network, the clock and randomness. A simulation supplies its own. */
export interface Runtime {
  readonly connector: Connector
  /**
   * Connects without the client's login. Default: `connector`.
   *
   * @internal
   */
  readonly anonymous?: Pick<Connector, 'connect' | 'status'> | undefined
  readonly clock: Clock
  /** Returns a number in [0, 1). Used for jitter and to choose the first endpoint. */
  readonly random: () => number
  /**
   * Returns an integer in [0, limit), for ids that must be unique even if an application seeds or mocks `Math.random`.
   * Default: derived from `random`.
   *
   * @internal
   */
  readonly randomInt?: ((limit: number) => number) | undefined
  /** Identifies this process to those who list locks. Default: it stays anonymous. */
  readonly process?: (() => { readonly host: string; readonly pid: number }) | undefined
  /** Keeps the process alive between `begin` and `end`. */
  readonly keepAlive?: { begin(): void; end(): void } | undefined
  /**
   * Gives a simulation the client's headers, once, before the first call. `authorization` changes in place, so a
   * connector must read it whenever it starts a call or a stream.
   *
   * @internal
   */
  readonly useHeaders?: ((headers: Readonly<Record<string, string>>) => void) | undefined
  /**
   * Set by a client whose login has a source of tokens.
   *
   * @internal
   */
  readonly renewal?: TokenRenewal | undefined
}

/**
 * A random lease id in [2⁶¹, 2⁶²), like those that nodes choose for etcd's clients. Tokens use higher ones. Copies of a
 * virtual machine draw the same random numbers, but not in the same nanosecond.
 */
export function newLeaseId(runtime: Runtime): bigint {
  const below = (limit: number): bigint =>
    BigInt(runtime.randomInt?.(limit) ?? Math.floor(runtime.random() * limit))
  const nanoseconds = BigInt.asUintN(61, BigInt(Math.floor(runtime.clock.now() * 1e6)))
  return (1n << 61n) | (((below(2 ** 30) << 31n) | below(2 ** 31)) ^ nanoseconds)
}

/** Sleeps. Like a pending call, this keeps the process alive. */
export async function pause({ clock, keepAlive }: Runtime, milliseconds: number): Promise<void> {
  keepAlive?.begin()
  await sleep(clock, Math.max(0, milliseconds))
  keepAlive?.end()
}
