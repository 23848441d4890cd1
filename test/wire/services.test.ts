import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import * as grpc from '@grpc/grpc-js'
import { loadProtos } from '../../src/wire/proto.ts'
import {
  connectMethod,
  exchangeMethod,
  kvMethods,
  membersMethod,
  statusMethod,
  transferMethod,
} from '../../src/wire/services.ts'
import { getRequest, getResponse } from '../../src/wire/unary/reads.ts'

const packageDefinition = loadProtos()

describe('methods that carry bytes', () => {
  it('match the .proto files', () => {
    const definition = packageDefinition['balsa.v1.Kv'] as grpc.ServiceDefinition
    assert.deepEqual(Object.keys(kvMethods).sort(), Object.keys(definition).sort())
    for (const [name, ours] of Object.entries(kvMethods)) {
      const theirs = definition[name]!
      assert.equal(ours.path, theirs.path)
      assert.equal(ours.requestStream, theirs.requestStream)
      assert.equal(ours.responseStream, theirs.responseStream)
    }
    const cluster = packageDefinition['balsa.v1.Cluster'] as grpc.ServiceDefinition
    assert.deepEqual(
      [statusMethod.path, membersMethod.path, transferMethod.path],
      [cluster['Status']!.path, cluster['Members']!.path, cluster['TransferLeadership']!.path],
    )
    const raft = packageDefinition['balsa.v1.Raft'] as grpc.ServiceDefinition
    assert.equal(connectMethod.path, raft['Connect']!.path)
    assert.equal(exchangeMethod.path, '/balsa.v1.Kv/Exchange')
  })

  it('wrap any bytes in a Buffer without copying', () => {
    const bytes = new Uint8Array(Uint8Array.from([1, 2, 3, 4]).buffer, 1, 2)
    const buffer = exchangeMethod.requestSerialize(bytes)
    assert.deepEqual([...buffer], [2, 3])
    assert.equal(buffer.buffer, bytes.buffer)
  })
})

describe('a client that knows only the .proto files', () => {
  const server = new grpc.Server()
  let client: grpc.Client

  before(async () => {
    server.addService(
      { Get: kvMethods.Get },
      {
        Get: (call: grpc.ServerUnaryCall<Uint8Array, Uint8Array>, done: grpc.sendUnaryData<Uint8Array>) => {
          const { key, consistency } = getRequest.decode(call.request)
          const value = Buffer.from(`${Buffer.from(key).toString()} ${consistency}`)
          const entry = { key, value, createRevision: 1, modRevision: 2 ** 53 - 1, version: 3, lease: 0n }
          done(null, getResponse.encode({ revision: 7, entry }))
        },
      },
    )
    const credentials = grpc.ServerCredentials.createInsecure()
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync('127.0.0.1:0', credentials, (error, port) => (error ? reject(error) : resolve(port))),
    )
    const Kv = grpc.makeGenericClientConstructor(
      packageDefinition['balsa.v1.Kv'] as grpc.ServiceDefinition,
      'Kv',
    )
    client = new Kv(`127.0.0.1:${port}`, grpc.credentials.createInsecure())
  })

  after(() => {
    client.close()
    server.forceShutdown()
  })

  it('decodes the responses of our codecs', async () => {
    const get = (
      client as unknown as Record<string, (request: object, done: grpc.requestCallback<object>) => void>
    )['Get']!.bind(client)
    const request = { key: Buffer.from('k'), consistency: 'STALE' }
    const answer = await new Promise<object | undefined>((resolve, reject) =>
      get(request, (error, response) => (error ? reject(error) : resolve(response))),
    )
    assert.deepEqual(answer, {
      revision: 7,
      entry: {
        key: Buffer.from('k'),
        value: Buffer.from('k stale'),
        createRevision: 1,
        modRevision: 2 ** 53 - 1,
        version: 3,
        lease: 0,
      },
      clusterTimeMs: 0,
    })
  })
})
