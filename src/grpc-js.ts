// The library on grpc-js. Its published types are those of index.ts.
import { grpcJsStack } from './client/network/grpc-js-stack.ts'
import { STACK } from './client/network/stack-key.ts'
import { BalsaClient as DefaultClient } from './index.ts'

export * from './index.ts'

/** A client that makes all its calls through `@grpc/grpc-js`. */
export class BalsaClient extends DefaultClient {
  /** @internal */
  static override readonly [STACK] = grpcJsStack()

  /** `namespace` returns an instance of the base class, although it shares this client's connections. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return this === BalsaClient ? value instanceof DefaultClient : super[Symbol.hasInstance](value)
  }
}
