import { Server as GrpcJsServer, ServerCredentials } from '@grpc/grpc-js'
import { systemClock } from '../../src/common/clock.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import { Server } from '../../src/rpc/server.ts'
import { testService, testServiceImplementation } from './test-service.ts'

/** The maximum message size, which is gRPC's default. */
const MAX_BYTES = 4 * 1024 * 1024

/** A `grpc.testing.TestService` server on 127.0.0.1. */
export interface TestServer {
  readonly port: number
  stop(): void
}

/** Starts Balsa's server on `port`, or on a free port by default. */
export async function startTestServer(port = 0): Promise<TestServer> {
  const parts = { clock: systemClock(), logger: { warn: () => {} } }
  const connections = new OpenConnections({ max: 1000, spare: 100, refusal: 'full' }, parts)
  const sizes = { maxRequestBytes: MAX_BYTES, maxMessageBytes: MAX_BYTES, windowBytes: 1 << 18 }
  const server = new Server({ connections, ...sizes })
  server.addService(testService, testServiceImplementation)
  return { port: await server.listen('127.0.0.1', port), stop: () => server.destroy() }
}

/** Starts a grpc-js server. */
export function startGrpcJsServer(): Promise<TestServer> {
  const server = new GrpcJsServer()
  server.addService(testService, testServiceImplementation)
  return new Promise((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
      if (error === null) resolve({ port, stop: () => server.forceShutdown() })
      else reject(error)
    })
  })
}
