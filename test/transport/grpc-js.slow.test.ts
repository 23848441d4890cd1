import { runOnGrpcJs } from '../rpc/stacks.ts'

runOnGrpcJs([
  'transport/grpc-transport.slow.test.ts',
  'transport/shared-certificate.test.ts',
  'transport/stale-dns.test.ts',
])
