import type { ServiceDefinition } from '@grpc/grpc-js'
import type { NodeConfig } from '../config/config.ts'
import type { ClientStack, ServerStack } from '../rpc/stack.ts'
import { loadProtos } from '../wire/proto.ts'
import { loadPackage } from '../workarounds/load-package.ts'

export interface PeerStack {
  readonly client: ClientStack
  readonly server: ServerStack
}

/** Loads what `--peer-transport` selects. The default needs nothing. */
export function peerStackOf({ peerTransport }: NodeConfig): PeerStack | undefined {
  if (peerTransport !== 'grpc-js') return undefined
  const grpc = loadPackage('grpc')
  const { grpcJsClient, grpcJsServer } = loadPackage('grpc-adapters')
  const services = ['Raft', 'Kv', 'Cluster'].map(
    (name) => loadProtos()[`balsa.v1.${name}`] as ServiceDefinition,
  )
  return { client: grpcJsClient(grpc), server: grpcJsServer(grpc, services) }
}
