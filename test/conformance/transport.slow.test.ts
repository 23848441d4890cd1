import { snapshotTransportConformance } from './snapshot-transport.ts'
import { grpcLab } from './transport-grpc-lab.ts'
import { transportConformance } from './transport.ts'

transportConformance('gRPC', () => grpcLab())
snapshotTransportConformance('gRPC', () => grpcLab())
