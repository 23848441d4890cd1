import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { Client, credentials } from '@grpc/grpc-js'
import { loadSync, type MethodDefinition } from '@grpc/proto-loader'

/** A method from a .proto file, with its request serializer and response deserializer. */
export type UnaryMethod = MethodDefinition<object, object>

const INCLUDE_DIRS = [fileURLToPath(new URL('../../protos', import.meta.url))]

/**
 * Returns a service's methods by name.
 * @param longs the type for 64-bit integers; String preserves values above 2^53
 * @throws Error if the file has no such service
 */
export function methodsOf(
  file: string,
  service: string,
  longs: typeof Number | typeof String = Number,
): Readonly<Record<string, UnaryMethod>> {
  const loaded = loadSync(file, { includeDirs: INCLUDE_DIRS, keepCase: false, longs, defaults: true })
  const found = loaded[service]
  if (found === undefined || 'format' in found) throw new Error(`${file} has no service ${service}`)
  return found
}

/** The paths of a client's PEM files. */
export type ClientCertificates = Readonly<Record<'ca' | 'cert' | 'key', string>>

/** Makes unary calls to one address through grpc-js. Used for both systems. */
export class UnaryClient implements Disposable {
  readonly #client: Client

  constructor(address: string, tls?: ClientCertificates) {
    const security = tls
      ? credentials.createSsl(readFileSync(tls.ca), readFileSync(tls.key), readFileSync(tls.cert))
      : credentials.createInsecure()
    // Reconnect quickly after a member dies. By default, grpc-js backs off for up to two minutes.
    this.#client = new Client(address, security, {
      'grpc.initial_reconnect_backoff_ms': 100,
      'grpc.max_reconnect_backoff_ms': 200,
      // SNI cannot carry an IP address.
      ...(tls && { 'grpc.ssl_target_name_override': 'localhost' }),
    })
  }

  /** Rejects with a grpc-js ServiceError if the call fails. */
  call<T extends object>(method: UnaryMethod, request: object, timeoutMs = 10_000): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        method.path,
        method.requestSerialize,
        (bytes: Buffer) => method.responseDeserialize(bytes) as T,
        request,
        { deadline: Date.now() + timeoutMs },
        (error, response) => (error ? reject(error) : resolve(response!)),
      )
    })
  }

  [Symbol.dispose](): void {
    this.#client.close()
  }
}
