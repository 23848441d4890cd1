import { systemClock } from '../../common/clock.ts'
import { type DialOptions, splitAddress } from '../../rpc/dialed-connection.ts'
import { DialedStream } from '../../rpc/client-stream.ts'
import { Hosts } from '../../rpc/hosts.ts'
import type { DialTls } from '../../rpc/tls/dialer.ts'
import {
  exchangeMethod,
  issueTokenMethod,
  membersMethod,
  statusMethod,
  transferMethod,
} from '../../wire/services.ts'
import { detached } from './detached.ts'
import type { Connector } from './runtime.ts'
import { unaryCall } from './unary-call.ts'
import { WatchStreams } from './watch-streams.ts'
import type { ClientStack } from '../../rpc/stack.ts'

/** Detects a dead watch connection, so that the next watch does not reuse it. */
const WATCH_KEEPALIVE = { everyMs: 5000, timeoutMs: 5000, clock: systemClock() }

/** Calls and watches never pause their streams, so a wide window takes no memory. */
const MAX_WINDOW_BYTES = 8 * 1024 * 1024

/**
 * Connects to nodes over gRPC.
 *
 * @param tls default: no TLS
 * @param headers additional headers for every call
 */
export function grpcConnector(
  tls?: DialTls,
  headers?: DialOptions['headers'],
  hosts = new Hosts(),
  stack?: ClientStack,
): Connector {
  const dial = { hosts, stack, tls, headers: headers ?? {} }
  const options = { ...dial, background: true, maxWindowBytes: MAX_WINDOW_BYTES }
  const watches = new WatchStreams({ ...options, keepalive: WATCH_KEEPALIVE })
  const demote = (endpoint: string): void => hosts.demote(splitAddress(endpoint).host)
  return {
    demote,
    connect: (endpoint, listener) =>
      detached(() => new DialedStream(endpoint, exchangeMethod.path, options, listener)),
    watch: (...args) => detached(() => watches.open(...args)),
    async status(endpoint, timeoutMs, signal, surveyMs) {
      const request = { activityMs: 0, surveyMs }
      const response = await unaryCall(endpoint, statusMethod, request, timeoutMs, { ...dial, signal })
      if (response.leader === '') demote(endpoint)
      return response
    },
    askMembers: (endpoint, request, timeoutMs, signal) =>
      unaryCall(endpoint, membersMethod, request, timeoutMs, {
        ...dial,
        signal,
        isWrite: request.changes.length > 0,
      }),
    issueToken: (endpoint, request, timeoutMs, signal) =>
      unaryCall(endpoint, issueTokenMethod, request, timeoutMs, { ...dial, signal }),
    transferLeadership: (endpoint, to, timeoutMs, signal) =>
      unaryCall(endpoint, transferMethod, { to }, timeoutMs, { ...dial, signal, isWrite: true }),
  }
}
