import * as grpc from '@grpc/grpc-js'
import { grpcJsClient } from '../../rpc/grpc-js/client.ts'
import type { ClientStack } from '../../rpc/stack.ts'

/** Uses the application's copy of grpc-js. In `balsa-client`, scripts/lib/peer-grpc.cjs checks it first. */
export function grpcJsStack(): ClientStack {
  return grpcJsClient(grpc)
}
