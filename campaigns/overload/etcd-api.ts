import { connect, constants, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2'
import { Client, credentials, type ClientDuplexStream } from '@grpc/grpc-js'
import { grpcFrame } from '../../bench/etcd/h2load.ts'
import { methodsOf, type UnaryMethod } from '../../bench/clusters/unary.ts'

/** The methods of etcd's API. Lease ids need all 64 bits, so they are strings. */
export const ETCD = Object.freeze({
  kv: methodsOf('etcd/rpc.proto', 'etcdserverpb.KV'),
  watch: methodsOf('etcd/rpc.proto', 'etcdserverpb.Watch'),
  lease: methodsOf('etcd/rpc.proto', 'etcdserverpb.Lease', String),
})

/** The parts of etcd's WatchResponse that the clients use. */
export interface WatchResponse {
  readonly created: boolean
  readonly canceled: boolean
  readonly events: readonly { readonly kv: { readonly value: Buffer } }[]
}

/** Opens a bidirectional stream on its own connection. */
export function openStream<Response>(
  address: string,
  method: UnaryMethod,
): ClientDuplexStream<object, Response> {
  const client = new Client(address, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 })
  const decode = (bytes: Buffer): Response => method.responseDeserialize(bytes) as Response
  return client.makeBidiStreamRequest(method.path, method.requestSerialize, decode)
}

/** How a call ended: "ok" or a short reason, and the size of its response. */
export interface CallResult {
  readonly status: string
  readonly bytes: number
}

const WINDOW_BYTES = 4 * 2 ** 20

/** A gRPC connection that counts and discards responses, to leave the CPU to the nodes. */
export class DiscardingConnection {
  readonly #session: ClientHttp2Session

  constructor(address: string) {
    const session = connect(`http://${address}`, {
      maxSessionMemory: 1000,
      settings: { initialWindowSize: WINDOW_BYTES },
    })
    session.once('connect', () => session.destroyed || session.setLocalWindowSize(WINDOW_BYTES))
    // The calls report the failure.
    session.on('error', () => {})
    this.#session = session
  }

  /** The store's revision. */
  async revision(): Promise<number> {
    const method = ETCD.kv.Range!
    const stream = this.open(method).end(grpcFrame(method.requestSerialize({ key: Buffer.of(0) })))
    const response = Buffer.concat((await stream.toArray()) as Buffer[]).subarray(5)
    return Number((method.responseDeserialize(response) as { header: { revision: number } }).header.revision)
  }

  get isOpen(): boolean {
    return !this.#session.closed && !this.#session.destroyed
  }

  /** Starts a call whose messages the caller frames itself. */
  open(method: UnaryMethod): ClientHttp2Stream {
    return this.#session.request({
      ':method': 'POST',
      ':path': method.path,
      'content-type': 'application/grpc',
      te: 'trailers',
    })
  }

  /** Never rejects. */
  call(method: UnaryMethod, request: object, abandonAfterMs?: number): Promise<CallResult> {
    const result = { status: 'disconnected', bytes: 0 }
    if (!this.isOpen) return Promise.resolve(result)
    const stream = this.open(method)
    const readStatus = ({ 'grpc-status': code }: Record<string, unknown>): void => {
      if (typeof code === 'string') result.status = code === '0' ? 'ok' : `gRPC status ${code}`
    }
    const abandon = (): void => {
      result.status = 'abandoned'
      stream.close(constants.NGHTTP2_CANCEL)
    }
    const timer = abandonAfterMs === undefined ? undefined : setTimeout(abandon, abandonAfterMs)
    stream.on('response', readStatus).on('trailers', readStatus)
    stream.on('data', (chunk: Buffer) => (result.bytes += chunk.length)).on('error', () => {})
    stream.end(grpcFrame(method.requestSerialize(request)))
    return new Promise((resolve) =>
      stream.once('close', () => {
        clearTimeout(timer)
        resolve(result)
      }),
    )
  }

  close(): void {
    this.#session.destroy()
  }
}
