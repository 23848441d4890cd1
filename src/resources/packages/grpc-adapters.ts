// Our own code, but a node on the default stack should not have to load it.
export { grpcJsClient } from '../../rpc/grpc-js/client.ts'
export { grpcJsServer } from '../../rpc/grpc-js/server.ts'
