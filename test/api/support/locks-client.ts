import { Client, credentials, Metadata, type ServiceError } from '@grpc/grpc-js'
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader'
import type { BalsaClient } from '../../../src/client/client.ts'
import { decodeErrorDetail, ERROR_TRAILER } from '../../../src/wire/errors/error-detail.ts'
import { PROTOS } from '../../../src/wire/proto.ts'
import { until } from '../../support/until.ts'

const OPTIONS = { includeDirs: [PROTOS], longs: Number, enums: String, defaults: true }

/** Nodes never parse this file, so `loadProtos` omits it. */
export const LOCKS_PROTOS = loadSync('balsa/v1/locks.proto', OPTIONS)

const OTHERS = loadSync(['balsa/v1/kv.proto', 'etcd/lock.proto', 'etcd/election.proto'], OPTIONS)

const METHODS: ServiceDefinition = {
  ...(OTHERS['balsa.v1.Kv'] as ServiceDefinition),
  ...(LOCKS_PROTOS['balsa.v1.Locks'] as ServiceDefinition),
  EtcdLock: (OTHERS['v3lockpb.Lock'] as ServiceDefinition).Lock!,
  Campaign: (OTHERS['v3electionpb.Election'] as ServiceDefinition).Campaign!,
}

const RETRIES = JSON.stringify({
  methodConfig: [
    {
      name: [{ service: 'balsa.v1.Locks' }],
      retryPolicy: {
        maxAttempts: 5,
        initialBackoff: '0.01s',
        maxBackoff: '1s',
        backoffMultiplier: 4,
        retryableStatusCodes: ['UNAVAILABLE'],
      },
    },
  ],
})

/** The fields of all responses. A failed call has only `error`: Balsa's reason or code, or else the gRPC status. */
export interface Reply {
  readonly error?: string | number
  readonly key?: Buffer
  readonly token?: number
  readonly released?: boolean
  readonly decision?: string
  readonly attempt?: number
  readonly handle?: Buffer
  readonly held?: boolean
}

/** A stock gRPC client. With several addresses, it uses the first that works, and has a retry policy. */
export class LocksClient implements Disposable {
  readonly #client: Client
  readonly #metadata = new Metadata()
  #lastLease = 0

  /** @param login `user:password` */
  constructor(addresses: readonly string[], login?: string) {
    const options = addresses.length > 1 ? { 'grpc.service_config': RETRIES } : {}
    this.#client = new Client(`ipv4:${addresses.join()}`, credentials.createInsecure(), options)
    if (login !== undefined) this.#metadata.set('authorization', `Basic ${btoa(login)}`)
  }

  call(method: string, request: object, signal?: AbortSignal): Promise<Reply> {
    const { path, requestSerialize, responseDeserialize } = METHODS[method]!
    return new Promise((resolve) => {
      const call = this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        this.#metadata,
        (error, response) => resolve(error === null ? response! : { error: codeOf(error) }),
      )
      signal?.addEventListener('abort', () => call.cancel())
    })
  }

  async grant(): Promise<number> {
    const lease = ++this.#lastLease
    await this.call('GrantLease', { lease, ttlMs: 600_000, owner: { host: 'python-1', pid: 7 } })
    return lease
  }

  [Symbol.dispose](): void {
    this.#client.close()
  }
}

function codeOf({ code, metadata }: ServiceError): string | number {
  const [encoded] = metadata.get(ERROR_TRAILER)
  const detail = encoded === undefined ? undefined : decodeErrorDetail(encoded as Buffer)
  return detail?.reason ?? detail?.code ?? code
}

/** The tokens in a queue, in order. */
export async function tokensIn(client: BalsaClient, name: string): Promise<number[]> {
  const entries = await client.scan({ prefix: `${name}/` }).toArray()
  const waiters = entries.filter(
    ({ keyText, lease }) => lease && keyText === `${name}/${BigInt(lease).toString(16)}`,
  )
  return waiters.map(({ createRevision }) => createRevision).sort((a, b) => a - b)
}

/** Resolves to those tokens once there are `count`. */
export function queued(client: BalsaClient, name: string, count: number): Promise<number[]> {
  return until(`${count} keys in ${name}`, async () => {
    const tokens = await tokensIn(client, name)
    return tokens.length === count && tokens
  })
}
