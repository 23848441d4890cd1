import type { CallGuards } from '../../../requests/call-guard.ts'
import type { UnaryRoute } from '../../../requests/interceptors.ts'
import { grpcError, internalStatus } from '../../../rpc/grpc-errors.ts'
import type { CallStatus } from '../../../rpc/trailers.ts'
import type { UnaryCall } from '../../../rpc/unary-call.ts'
import { WireError } from '../../../wire/encoding/protobuf.ts'
import {
  finishJobMethod,
  lockMethod,
  type LocksMethod,
  startJobMethod,
  unlockMethod,
} from '../../../wire/unary/locks.ts'
import { BlockingCaller } from '../../queue/blocking-caller.ts'
import { finishJob } from './finish-job.ts'
import { lock, unlock } from './lock.ts'
import { startJob } from './start-job.ts'
import { CallError, invalidCall, isTransient, LockStore, type LockStoreDeps } from './store.ts'
import { unpooled } from '../../../common/unpooled.ts'

/** The routes of `balsa.v1.Locks`. The node that receives a call makes ordinary requests on the caller's behalf. */
export function locksRoutes(deps: LockStoreDeps, guards: CallGuards): [string, UnaryRoute][] {
  const store = new LockStore(deps)
  const statusOf = (error: unknown): CallStatus => {
    if (error instanceof WireError) return statusOf(invalidCall(error.message))
    if (!(error instanceof CallError)) return internalStatus(error)
    if (!error.isCounted) deps.router.observer.rejected(error.detail)
    if (!isTransient(error)) return grpcError(error.detail)
    // A retry policy needs only this one code. Earlier steps of the call may have been executed.
    const status = grpcError({ ...error.detail, code: 'UNAVAILABLE', notExecuted: false })
    return { ...status, shouldRepeat: error === store.errors.stopped }
  }
  const route = <Request, Response>(
    { path, request, response }: LocksMethod<Request, Response>,
    run: (store: LockStore, request: Request, caller: BlockingCaller) => Promise<Response>,
  ): [string, UnaryRoute] => {
    const respond = async (call: UnaryCall): Promise<void> => {
      call.request = unpooled(call.request)
      const result = await run(store, request.decode(call.request), new BlockingCaller(call, guards))
      call.respond(response.encode(result))
    }
    const handle = (call: UnaryCall): void =>
      void respond(call)
        .catch((error) => call.fail(statusOf(error)))
        .catch((error: unknown) => call.fail(internalStatus(error)))
    return [path, { class: 'write', handle }]
  }
  return [
    route(lockMethod, lock),
    route(unlockMethod, unlock),
    route(startJobMethod, startJob),
    route(finishJobMethod, finishJob),
  ]
}
