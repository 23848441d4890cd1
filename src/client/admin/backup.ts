import { systemClock, type Clock, type Timer } from '../../common/clock.ts'
import { BalsaError, UnavailableError } from '../../common/errors.ts'
import { DialedStream } from '../../rpc/client-stream.ts'
import { splitAddress } from '../../rpc/dialed-connection.ts'
import { Hosts } from '../../rpc/hosts.ts'
import type { MessageListener, StreamStatus } from '../../rpc/message-stream.ts'
import { describeStatus } from '../../rpc/status.ts'
import type { BackupHead, BackupResponse } from '../../wire/admin/cluster.ts'
import { type ErrorDetail, errorIn, toError } from '../../wire/errors/error-detail.ts'
import { clusterMethods } from '../../wire/proto.ts'
import { callCluster, callRuntime } from '../network/cluster-call.ts'
import {
  clientHeaders,
  type ImmediateLogin,
  dialTls,
  loginHeaders,
  retryWithNewToken,
  type TlsOptions,
} from '../access/credentials.ts'
import { mayBeSame } from '../../wire/admin/kinship.ts'
import { EndpointCheck, FollowedCluster } from '../dispatch/followed-cluster.ts'
import { Topology } from '../search/topology.ts'
import { refusalOf } from '../network/refusals.ts'
import { grpcConnector } from '../network/grpc-connector.ts'

/** Default idle timeout in milliseconds. A node may have to write a checkpoint before it sends anything. */
const DEFAULT_IDLE_TIMEOUT_MS = 30_000

/**
 * How long a node has to start the backup before the next one is tried as well, in milliseconds. A hung disk may show
 * only now, when the node writes a checkpoint.
 */
const RACE_AFTER_MS = 5000

/** A backup being streamed from a node. */
export interface BackupStream {
  readonly head: BackupHead
  /** Fetched on demand. Throws a BalsaError if the node or the connection fails. */
  readonly chunks: AsyncIterable<Uint8Array>
}

export interface BackupOptions {
  /** Idle timeout in milliseconds; the backup as a whole may take longer. Default: 30,000. */
  readonly timeoutMs?: number | undefined
  /** Aborts the backup. */
  readonly signal?: AbortSignal | undefined
  /** Default: no TLS. */
  readonly tls?: TlsOptions | undefined
  /** Default: anonymous. */
  readonly login?: ImmediateLogin | undefined
  /** See `ClientOptions.name`. */
  readonly name?: string | undefined
  /** Called when a node has accepted the call and starts preparing the backup. */
  readonly onAccepted?: ((endpoint: string) => void) | undefined
  readonly clock?: Clock | undefined
  /** @internal */
  readonly hosts?: Hosts | undefined
}

/**
 * Requests a backup, from a current node if there is one. If that fails before the backup starts, the others are tried.
 *
 * @throws WrongClusterError if the endpoints belong to several clusters and none has a majority of them
 */
export async function openBackup(
  endpoints: readonly string[],
  options: BackupOptions = {},
): Promise<BackupStream> {
  return await retryWithNewToken(loginHeaders(options.login), () => openOnAnyNode(endpoints, options))
}

async function openOnAnyNode(endpoints: readonly string[], options: BackupOptions): Promise<BackupStream> {
  const {
    clock = systemClock({ keepAlive: true }),
    hosts = new Hosts(),
    timeoutMs = DEFAULT_IDLE_TIMEOUT_MS,
    tls,
    login,
    name,
  } = options
  const cluster = new FollowedCluster(endpoints, clock)
  const connector = grpcConnector(tls && dialTls(tls), clientHeaders(login, name), hosts)
  // Runs concurrently while a node prepares the backup.
  const clusterCheck = new EndpointCheck(cluster, new Topology(endpoints), connector, clock).settle()
  const anonymous = grpcConnector(tls && dialTls(tls), clientHeaders(undefined, name), hosts)
  const result = await callCluster(callRuntime(anonymous, clock), {
    endpoints,
    timeoutMs,
    isWrite: false,
    raceAfterMs: RACE_AFTER_MS,
    signal: options.signal,
    async send(endpoint, _remainingMs, lostRace, onAccepted) {
      const signal = options.signal ? AbortSignal.any([options.signal, lostRace]) : lostRace
      const accepted = (): void => {
        onAccepted()
        options.onAccepted?.(endpoint)
      }
      const responses = responsesOf({ endpoint, timeoutMs, clock, hosts, tls, login, name, signal, accepted })
      const backup = await readHead(endpoint, responses)
      const mismatchError = await clusterCheck
      const { clusterId, clusterIdentity: identity } = backup.head
      const isExpectedCluster = cluster.id.length === 0 || mayBeSame({ clusterId, identity }, cluster.ids)
      if (mismatchError === undefined && isExpectedCluster) return backup
      await responses.return(undefined)
      // Returned instead of thrown, so that no other node is tried.
      if (mismatchError !== undefined) return mismatchError
      throw new UnavailableError(`${endpoint} belongs to another cluster`)
    },
  })
  if (result instanceof Error) throw result
  return result
}

async function readHead(
  endpoint: string,
  responses: AsyncGenerator<BackupResponse, undefined>,
): Promise<BackupStream> {
  const { done, value } = await responses.next()
  const head = done === true ? undefined : value.head
  if (head !== undefined && head !== null) return { head, chunks: chunksOf(responses) }
  await responses.return(undefined)
  throw new UnavailableError(`${endpoint} closed the stream before the backup started`)
}

async function* chunksOf(responses: AsyncGenerator<BackupResponse>): AsyncGenerator<Uint8Array> {
  for await (const { chunk } of responses) if (chunk !== undefined && chunk !== null) yield chunk
}

interface BackupSource {
  readonly endpoint: string
  readonly timeoutMs: number
  readonly clock: Clock
  readonly hosts: Hosts
  readonly signal: AbortSignal
  readonly tls: TlsOptions | undefined
  readonly login: ImmediateLogin | undefined
  readonly name: string | undefined
  /** Called when the node has accepted the call. */
  accepted(): void
}

async function* responsesOf(source: BackupSource): AsyncGenerator<BackupResponse, undefined> {
  const { endpoint, signal } = source
  const { path, requestSerialize, responseDeserialize } = clusterMethods().Backup
  const reader = new BackupReader(source, path)
  const cancel = (): void => reader.cancel('the backup was aborted')
  signal.addEventListener('abort', cancel, { once: true })
  reader.sendRequest(requestSerialize({}))
  try {
    for (let bytes = await reader.next(); bytes !== undefined; bytes = await reader.next())
      yield responseDeserialize(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))
  } catch (error) {
    if (error instanceof BalsaError) throw error
    throw new UnavailableError(`${endpoint} sent a response that is not valid for a Balsa node`, {
      cause: error,
    })
  } finally {
    signal.removeEventListener('abort', cancel)
    reader.cancel('the backup is no longer being read')
  }
  return undefined
}

/** The bounds of the flow-control window. It grows so that latency does not limit throughput. */
const WINDOW_BYTES = 1024 * 1024
const MAX_WINDOW_BYTES = 16 * 1024 * 1024

/** The stream is paused while this many chunks are unread. Until then, receiving overlaps with the reader's work. */
const MAX_UNREAD_CHUNKS = 32

/**
 * Reads one node's messages. Applies backpressure while they are unread, and times out if the node is silent while a
 * read is pending.
 */
class BackupReader implements MessageListener {
  readonly #source: BackupSource
  readonly #stream: DialedStream
  readonly #queue: Uint8Array[] = []
  #timer: Timer | undefined
  /** Set once the call has ended, with its error, if any. */
  #end: { readonly error: BalsaError | undefined } | undefined
  #wake: (() => void) | undefined

  constructor(source: BackupSource, path: string) {
    const { endpoint, hosts, tls, login, name } = source
    const options = {
      hosts,
      tls: tls && dialTls(tls),
      headers: clientHeaders(login, name),
      windowBytes: WINDOW_BYTES,
      maxWindowBytes: MAX_WINDOW_BYTES,
    }
    this.#source = source
    this.#stream = new DialedStream(endpoint, path, options, this)
  }

  sendRequest(request: Uint8Array): void {
    this.#stream.send(request)
    this.#stream.end()
  }

  /** Resolves to the next message, or to undefined after the last one. Throws if the call failed. */
  async next(): Promise<Uint8Array | undefined> {
    if (this.#queue.length <= MAX_UNREAD_CHUNKS / 2) this.#stream.resume()
    if (this.#queue.length === 0 && this.#end === undefined) {
      this.#resetTimer()
      await new Promise<void>((resolve) => (this.#wake = resolve))
      this.#timer?.cancel()
    }
    const message = this.#queue.shift()
    if (message === undefined && this.#end?.error !== undefined) throw this.#end.error
    return message
  }

  cancel(reason: string): void {
    this.#stream.abort()
    if (this.#end === undefined) this.#queue.length = 0
    this.#finish(new UnavailableError(`${this.#source.endpoint}: ${reason}`))
  }

  // ---- stream events ----

  begun(): void {
    this.#resetTimer()
    this.#source.accepted()
  }

  message(bytes: Uint8Array): void {
    this.#queue.push(bytes)
    if (this.#queue.length >= MAX_UNREAD_CHUNKS) this.#stream.pause()
    this.#wake?.()
  }

  closed(failure: StreamStatus | undefined): void {
    const { endpoint, hosts } = this.#source
    if (failure !== undefined) hosts.demote(splitAddress(endpoint).host, this.#stream.remoteIp)
    this.#finish(failure && errorOf(endpoint, failure, errorIn(this.#stream.trailers)))
  }

  #resetTimer(): void {
    const { clock, timeoutMs } = this.#source
    this.#timer?.cancel()
    this.#timer = clock.after(timeoutMs, () => this.cancel(`no data received for ${timeoutMs / 1000} s`))
  }

  #finish(error: BalsaError | undefined): void {
    this.#timer?.cancel()
    this.#end ??= { error }
    this.#wake?.()
  }
}

function errorOf(endpoint: string, failure: StreamStatus, detail: ErrorDetail | undefined): BalsaError {
  if (detail !== undefined) return toError(detail, { write: false })
  return (
    refusalOf(endpoint, failure) ??
    new UnavailableError(`${endpoint}: ${describeStatus(failure)}`, { diagnosis: failure.diagnosis })
  )
}
