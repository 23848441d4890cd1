import {
  credentials,
  loadPackageDefinition,
  type ChannelOptions,
  type Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  Metadata,
  type ServiceClientConstructor,
} from '@grpc/grpc-js'
import { loadSync, type PackageDefinition } from '@grpc/proto-loader'
import { protoPath } from 'grpc-health-check'

const OPTIONS = { longs: Number, enums: String, defaults: true } as const

/** A client that knows only the service definition, like a gRPC client in any language. */
export class PlainClient {
  readonly #client: Client & Record<string, unknown>
  readonly #metadata = new Metadata()

  /** @param headers sent with each call */
  constructor(
    address: string,
    definition: PackageDefinition,
    service: string,
    headers: Readonly<Record<string, string>> = {},
    options: ChannelOptions = {},
  ) {
    for (const [name, value] of Object.entries(headers)) this.#metadata.set(name, value)
    let found: unknown = loadPackageDefinition(definition)
    for (const part of service.split('.')) found = (found as Record<string, unknown>)[part]
    const Service = found as ServiceClientConstructor
    this.#client = new Service(address, credentials.createInsecure(), options)
  }

  async call(method: string, request: object): Promise<Record<string, unknown>> {
    const unary = this.#client[method] as (
      request: object,
      metadata: Metadata,
      done: (error: Error | null, answer: Record<string, unknown>) => void,
    ) => void
    return new Promise((resolve, reject) => {
      unary.call(this.#client, request, this.#metadata, (error, answer) => {
        if (error === null) resolve(answer)
        else reject(error)
      })
    })
  }

  /** Sends the requests on a bidirectional stream, half-closes it, and waits for its end. */
  async stream(method: string, requests: readonly object[]): Promise<Record<string, unknown>[]> {
    const bidi = this.#client[method] as (metadata: Metadata) => ClientDuplexStream<object, object>
    const stream = bidi.call(this.#client, this.#metadata)
    const answers: Record<string, unknown>[] = []
    stream.on('data', (answer: Record<string, unknown>) => answers.push(answer))
    for (const request of requests) stream.write(request)
    stream.end()
    await new Promise((resolve, reject) => stream.on('end', resolve).on('error', reject))
    return answers
  }

  /** Sends one request, and collects the stream of its responses. */
  responses(method: string, request: object): Promise<Record<string, unknown>[]> {
    const ask = this.#client[method] as (request: object, metadata: Metadata) => ClientReadableStream<object>
    const stream = ask.call(this.#client, request, this.#metadata)
    return stream.toArray() as Promise<Record<string, unknown>[]>
  }

  close(): void {
    this.#client.close()
  }
}

/** Creates a client that checks a node's health as orchestrators do. */
export function healthClient(address: string): PlainClient {
  return new PlainClient(address, loadSync(protoPath, OPTIONS), 'grpc.health.v1.Health')
}
