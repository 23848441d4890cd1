import { sizeOf } from '../../rpc/message-framing.ts'
import type { CallStatus } from '../../rpc/trailers.ts'
import type { UnaryCall, UnaryHandler } from '../../rpc/unary-call.ts'
import { clientsMethod, killClientMethod } from '../../wire/clients.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import { NO_BYTES } from '../../wire/protobuf.ts'
import { kvMethods, limitsMethod, setLimitMethod } from '../../wire/services.ts'
import type { Callers } from '../callers.ts'
import type { Account } from './account.ts'
import type { RateLimiter } from './limiter.ts'

/** The methods that find, kill and limit clients. They always pass for a caller who may change limits. */
const OPERATOR_PATHS: ReadonlySet<string> = new Set(
  [limitsMethod, setLimitMethod, clientsMethod, killClientMethod].map(({ path }) => path),
)

/**
 * Puts unary handlers under the rate limits.
 *
 * @param statusOf translates a refusal for the handlers' API
 */
export function limitCalls(
  limiter: RateLimiter,
  callers: Pick<Callers, 'userOf'>,
  handlers: ReadonlyMap<string, UnaryHandler>,
  statusOf: (error: ErrorDetail) => CallStatus,
): ReadonlyMap<string, UnaryHandler> {
  function handle(handler: UnaryHandler, call: UnaryCall, user: string | undefined): void {
    const account = limiter.accountOf(call, user)
    if (account === undefined) return handler(call)
    if (OPERATOR_PATHS.has(call.path) && limiter.isOperator(call, user)) return handler(call)
    const { length } = call.request
    if (limiter.admit(account, length))
      return handler(account.bytes.isLimited ? metered(call, account) : call)
    const failure = statusOf(limiter.refusalOf(account))
    // Respond well before the deadline, or the client could not tell that nothing was executed.
    const delayMs = Math.min(account.callDelayMs(length), (call.deadline - Date.now()) / 2)
    if (delayMs < 1) return call.fail(failure)
    call.request = NO_BYTES
    limiter.clock.after(delayMs, () => call.fail(failure))
  }
  const limited =
    (handler: UnaryHandler): UnaryHandler =>
    (call) => {
      if (!limiter.isActive) return handler(call)
      const user = callers.userOf(call)
      if (user instanceof Promise) void user.then((name) => handle(handler, call, name))
      else handle(handler, call, user)
    }
  const { KeepLeaseAlive } = kvMethods
  return new Map(
    [...handlers].map(([path, each]) => [path, path === KeepLeaseAlive.path ? each : limited(each)]),
  )
}

/** Returns a view of the call that charges its response to the account. */
function metered(call: UnaryCall, { bytes }: Account): UnaryCall {
  const respond: UnaryCall['respond'] = (response, trailers) => {
    bytes.take(sizeOf(response))
    call.respond(response, trailers)
  }
  const respondInSlices: UnaryCall['respondInSlices'] =
    call.respondInSlices &&
    ((length) => {
      bytes.take(length)
      return call.respondInSlices!(length)
    })
  return new Proxy(call, {
    get(target, name: keyof UnaryCall): unknown {
      if (name === 'respond') return respond
      if (name === 'respondInSlices') return respondInSlices
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}
