import { after, before, describe, it } from 'node:test'
import { balsaCases } from '../../../campaigns/interop/balsa-client.ts'
import { grpcJsCases } from '../../../campaigns/interop/grpc-js-client.ts'
import { startGrpcJsServer, startTestServer, type TestServer } from '../../../campaigns/interop/server.ts'

describe('the gRPC test service', () => {
  let balsa: TestServer
  let grpcJs: TestServer

  before(async () => {
    balsa = await startTestServer()
    grpcJs = await startGrpcJsServer()
  })
  after(() => {
    balsa.stop()
    grpcJs.stop()
  })

  for (const { name, run } of grpcJsCases) {
    it(`grpc-js client, Balsa server: ${name}`, () => run(`127.0.0.1:${balsa.port}`))
  }
  for (const { name, run } of balsaCases) {
    it(`Balsa client, grpc-js server: ${name}`, () => run(`127.0.0.1:${grpcJs.port}`))
  }
})
