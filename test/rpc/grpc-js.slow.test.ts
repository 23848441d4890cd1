import { runOnGrpcJs } from './stacks.ts'

runOnGrpcJs([
  'rpc/streams.test.ts',
  'rpc/dialed-stream.test.ts',
  'rpc/unary-call.test.ts',
  'rpc/tls/handshake.test.ts',
  'rpc/tls/revocation.test.ts',
])
