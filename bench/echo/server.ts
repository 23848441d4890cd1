/**
 * A server that responds to every Put without doing any work. The first argument selects grpc-js or Balsa's own
 * server.
 */
import { Server as GrpcServer, ServerCredentials } from '@grpc/grpc-js'
import { systemClock } from '../../src/common/clock.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import { Server } from '../../src/rpc/server.ts'
import { kvMethods } from '../../src/wire/services.ts'

const RESPONSE = Buffer.of(8, 1)
const MiB = 1024 * 1024

if (process.argv[2] === 'direct') {
  const rules = { max: 10_000, spare: 10, refusal: 'full' }
  const server = new Server({
    connections: new OpenConnections(rules, { clock: systemClock(), logger: { warn: () => {} } }),
    ...{ maxRequestBytes: 4 * MiB, maxMessageBytes: 4 * MiB, windowBytes: MiB },
  })
  server.addUnaryHandlers(new Map([[kvMethods.Put.path, (call) => call.respond(RESPONSE)]]))
  process.send!(await server.listen('127.0.0.1', 0))
} else {
  const server = new GrpcServer({ 'grpc.enable_channelz': 0 })
  server.addService(
    { Put: kvMethods.Put },
    { Put: (_call: unknown, done: (error: null, response: Buffer) => void) => done(null, RESPONSE) },
  )
  server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
    if (error !== null) throw error
    process.send!(port)
  })
}
process.once('disconnect', () => process.exit())
