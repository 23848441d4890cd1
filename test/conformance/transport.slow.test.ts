import { GRPC_JS } from '../rpc/stacks.ts'
import { snapshotTransportConformance } from './snapshot-transport.ts'
import { grpcLab } from './transport-grpc-lab.ts'
import { transportConformance } from './transport.ts'

for (const [name, stacks] of Object.entries({
  builtin: {},
  'grpc-js': { n1: GRPC_JS, n2: GRPC_JS, n3: GRPC_JS },
  'n1 on grpc-js': { n1: GRPC_JS },
  'n2 on grpc-js': { n2: GRPC_JS },
})) {
  const makeLab = () => grpcLab(['n1', 'n2', 'n3'], stacks)
  transportConformance(name, makeLab)
  snapshotTransportConformance(name, makeLab)
}
