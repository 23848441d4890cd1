import type { Clock } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import type { Replica } from '../replica/replica.ts'
import type { Callers } from '../requests/callers.ts'
import type { ClientDirectory } from '../api/balsa/clients-service.ts'
import type { NodeDescription, ReadStatus } from '../api/balsa/cluster-service.ts'
import type { PeerChannels } from '../requests/peer-channels.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { Tracer } from '../rpc/tracer.ts'
import type { ResponseBudget } from '../rpc/response-budget.ts'
import type { Router } from '../requests/router.ts'
import type { ResponseOf, Api, RequestOf } from './api.ts'
import type { RaftRecorder } from './raft/recorder.ts'
import type { ControlNode } from './raft/types.ts'
import type { Admission } from '../requests/admission.ts'
import type { CallerIdentity } from '../kv/access/identity.ts'
import type { ErrorHandler } from '../common/error-handler.ts'
import type { TokenSigner } from '../requests/tokens/signer.ts'

/** The node components that the console's methods depend on. */
export interface ConsoleDeps {
  readonly config: NodeConfig
  readonly description: NodeDescription
  readonly readStatus: ReadStatus
  readonly replica: Replica
  readonly recorder: Pick<RaftRecorder, 'report' | 'now'>
  /** Undefined unless the node belongs to a local cluster. */
  readonly controlNode: ControlNode | undefined
  readonly budget: ResponseBudget
  readonly router: Router
  readonly admission: Admission
  readonly callers: Callers
  readonly signer: TokenSigner
  readonly clients: ClientDirectory
  readonly channels: PeerChannels
  readonly clock: Clock
  readonly onError: ErrorHandler
  readonly tracer?: Tracer | undefined
}

/**
 * The browser that sent a request. With access control on, only `session` and `login` accept a caller that is not
 * logged in.
 */
export interface ConsoleCaller extends Caller {
  readonly user: CallerIdentity
  /** The origin in its address bar. */
  readonly pageOrigin: string
  /** True if it uses TLS or loopback. */
  readonly isSecure: boolean
  readonly isLoopback: boolean
  /** Aborted if the browser disconnects before it receives the response. */
  readonly signal: AbortSignal
}

/** An unvalidated request: a JSON object whose fields may contain anything. */
export type Unchecked<Request> = { readonly [Field in keyof Request]?: unknown }

/**
 * The server-side implementations of a set of methods. Each validates its request, and rejects it by throwing a
 * BalsaError.
 */
export type Methods<Names extends keyof Api = keyof Api> = {
  readonly [Name in Names]: (
    request: Unchecked<RequestOf<Name>>,
    caller: ConsoleCaller,
  ) => ResponseOf<Name> | Promise<ResponseOf<Name>>
}
