import {
  credentials,
  loadPackageDefinition,
  type ClientDuplexStream,
  type ServiceClientConstructor,
} from '@grpc/grpc-js'
import { ETCD_PROTOS } from './etcd-client.ts'

interface Event {
  readonly type?: string
  readonly kv: { readonly key: string; readonly mod_revision: string }
  readonly prev_kv?: { readonly value: string }
}

export interface Response {
  readonly header: { readonly revision: string }
  readonly watch_id?: string
  readonly created?: boolean
  readonly canceled?: boolean
  readonly compact_revision?: string
  readonly cancel_reason?: string
  readonly events?: readonly Event[]
}

/** A watch stream of etcd's API. */
export class Watching implements Disposable {
  readonly #stream: ClientDuplexStream<object, Response>
  readonly #responses: Response[] = []
  #arrived = (): void => {}
  #error: Error | undefined

  constructor(address: string) {
    const { etcdserverpb } = loadPackageDefinition(ETCD_PROTOS) as unknown as {
      readonly etcdserverpb: { readonly Watch: ServiceClientConstructor }
    }
    // Like etcd's own clients, accept responses of any size.
    const options = { 'grpc.max_receive_message_length': -1 }
    const client = new etcdserverpb.Watch(address, credentials.createInsecure(), options)
    this.#stream = (client as unknown as { Watch(): ClientDuplexStream<object, Response> }).Watch()
    this.#stream.on('data', (response: Response) => {
      this.#responses.push(response)
      this.#arrived()
    })
    this.#stream.on('error', (error: Error) => {
      this.#error = error
      this.#arrived()
      client.close()
    })
  }

  send(request: object): void {
    this.#stream.write(request)
  }

  async create(request: object): Promise<Response> {
    this.send({ create_request: request })
    return this.next()
  }

  /** The next response. Rejects if the stream has failed. */
  async next(): Promise<Response> {
    while (this.#responses.length === 0) {
      if (this.#error !== undefined) throw this.#error
      await new Promise<void>((resolve) => (this.#arrived = resolve))
    }
    return this.#responses.shift()!
  }

  /** The next events, as `+a@2` for a put at revision 2, and `-a@3` for a deletion. */
  async events(count: number): Promise<string[]> {
    const events: string[] = []
    while (events.length < count) {
      for (const { type, kv } of (await this.next()).events ?? []) {
        const key = Buffer.from(kv.key, 'base64').toString()
        events.push(`${type === 'DELETE' ? '-' : '+'}${key}@${kv.mod_revision}`)
      }
    }
    return events
  }

  [Symbol.dispose](): void {
    this.#stream.cancel()
  }
}
