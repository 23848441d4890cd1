import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { after, before, describe, it } from 'node:test'
import { Client, credentials, type ServiceError } from '@grpc/grpc-js'
import {
  loadFileDescriptorSetFromBuffer,
  loadSync,
  type MessageTypeDefinition,
  type PackageDefinition,
  type ServiceDefinition,
} from '@grpc/proto-loader'
import { PlainClient } from '../requests/support/plain-client.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'

interface MessageType {
  readonly name: string
  readonly field?: readonly {
    readonly typeName?: string
    readonly oneofIndex?: number
    readonly proto3Optional?: boolean
  }[]
  readonly nestedType?: readonly MessageType[]
  readonly enumType?: readonly { readonly name: string }[]
  readonly oneofDecl?: readonly object[]
  readonly reservedRange?: readonly { readonly start: number; readonly end: number }[]
}

/** A `FileDescriptorProto`. */
interface File {
  readonly name: string
  readonly package: string
  readonly dependency?: readonly string[]
  readonly messageType?: readonly MessageType[]
  readonly enumType?: readonly { readonly name: string }[]
  readonly service?: readonly {
    readonly name: string
    readonly method: readonly { readonly inputType: string; readonly outputType: string }[]
  }[]
}

const OPTIONS = { keepCase: true, longs: String, enums: String, defaults: true } as const

const descriptors = loadSync('google/protobuf/descriptor.proto')
const fileType = descriptors['google.protobuf.FileDescriptorProto'] as MessageTypeDefinition<object, File>
const setType = descriptors['google.protobuf.FileDescriptorSet'] as MessageTypeDefinition<object, object>

function definitionOf(files: ReadonlyMap<string, File>): PackageDefinition {
  return loadFileDescriptorSetFromBuffer(setType.serialize({ file: [...files.values()] }), OPTIONS)
}

/** Queries as grpcurl does: first for a symbol, then for each imported file. */
class ReflectionClient extends PlainClient {
  constructor(address: string, version: string) {
    const path = `@grpc/reflection/build/proto/grpc/reflection/${version}/reflection.proto`
    const definition = loadSync(createRequire(import.meta.url).resolve(path), OPTIONS)
    super(address, definition, `grpc.reflection.${version}.ServerReflection`)
  }

  async query(question: object): Promise<Record<string, unknown>> {
    const [answer] = await this.stream('ServerReflectionInfo', [question])
    return answer!
  }

  async services(): Promise<string[]> {
    const { list_services_response } = await this.query({ list_services: '*' })
    return (list_services_response as { service: { name: string }[] }).service.map(({ name }) => name)
  }

  /** Returns the file that a query refers to, and its transitive imports. */
  async filesFor(question: object, known = new Map<string, File>()): Promise<Map<string, File>> {
    const { file_descriptor_response } = await this.query(question)
    assert.ok(file_descriptor_response, JSON.stringify(question))
    const [first] = (file_descriptor_response as { file_descriptor_proto: Buffer[] }).file_descriptor_proto
    const file = fileType.deserialize(first!)
    known.set(file.name, file)
    for (const name of file.dependency ?? [])
      if (!known.has(name)) await this.filesFor({ file_by_filename: name }, known)
    return known
  }
}

/** The messages and enums of a file, by their full names. */
function typesOf({ package: scope, messageType = [], enumType = [] }: File): Map<string, MessageType> {
  const types = new Map<string, MessageType>()
  const add = (outer: string, type: MessageType): void => {
    const name = `${outer}.${type.name}`
    types.set(name, type)
    for (const inner of [...(type.nestedType ?? []), ...(type.enumType ?? [])]) add(name, inner)
  }
  for (const type of [...messageType, ...enumType]) add(`.${scope}`, type)
  return types
}

/** Checks what strict clients check, such as those in Go and C++. */
function assertValid(file: File, all: ReadonlyMap<string, File>): void {
  const own = typesOf(file)
  const known = new Set(own.keys())
  for (const name of file.dependency ?? []) for (const type of typesOf(all.get(name)!).keys()) known.add(type)
  const methods = (file.service ?? []).flatMap(({ method }) => method)
  for (const { inputType, outputType } of methods)
    for (const name of [inputType, outputType]) assert.ok(known.has(name), `${file.name}: ${name}`)
  for (const [name, { field = [], oneofDecl = [], reservedRange = [] }] of own) {
    for (const { typeName } of field)
      assert.ok(typeName === undefined || typeName === '' || known.has(typeName), `${name}: ${typeName}`)
    for (const { start, end } of reservedRange) assert.ok(start < end, `${name}: ${start} to ${end}`)
    // Each optional field has its own oneof, and these come last.
    const optional = field.filter((each) => each.proto3Optional).map((each) => each.oneofIndex!)
    const first = oneofDecl.length - optional.length
    assert.deepEqual(
      optional.sort((one, other) => one - other),
      optional.map((_, i) => first + i),
      name,
    )
  }
}

describe('reflection', () => {
  let node: LiveNode
  let client: ReflectionClient

  before(async () => {
    node = await startLiveNode()
    client = new ReflectionClient(node.clientAddress, 'v1')
  })
  after(async () => {
    client.close()
    await node.stop()
  })

  it('lists the client services but not the peer service', async () => {
    assert.deepEqual(await client.services(), [
      ...['balsa.v1.Cluster', 'balsa.v1.Kv', 'balsa.v1.Locks'],
      ...['Auth', 'Cluster', 'KV', 'Lease', 'Maintenance', 'Watch'].map((name) => `etcdserverpb.${name}`),
      ...['grpc.health.v1.Health', 'v3electionpb.Election', 'v3lockpb.Lock'],
    ])
    const { error_response } = await client.query({ file_containing_symbol: 'balsa.v1.Raft' })
    assert.deepEqual(error_response, { error_code: 5, error_message: 'There is no symbol balsa.v1.Raft' })
  })

  it('describes each service with all of its dependencies', async () => {
    const types = new Set<string>()
    for (const service of await client.services()) {
      const all = await client.filesFor({ file_containing_symbol: service })
      for (const file of all.values()) {
        assertValid(file, all)
        for (const name of typesOf(file).keys()) types.add(name)
      }
      const definition = definitionOf(all)
      assert.ok(Object.keys(definition[service] as ServiceDefinition).length > 0)
    }
    assert.ok(types.size > 150, `${types.size} messages and enums`)
  })

  it('finds every named symbol', async () => {
    for (const [symbol, name] of [
      ['balsa.v1.Kv.Get', 'balsa/v1/kv.proto'],
      ['balsa.v1.RangeQuery.to', 'balsa/v1/kv.proto'],
      ['mvccpb.Event.EventType', 'etcd/kv.proto'],
      ['mvccpb.Event.DELETE', 'etcd/kv.proto'],
      ['grpc.health.v1.HealthCheckResponse.SERVING', 'grpc/health/v1/health.proto'],
    ])
      assert.deepEqual([...(await client.filesFor({ file_containing_symbol: symbol })).keys()][0], name)
    const { all_extension_numbers_response } = await client.query({
      all_extension_numbers_of_type: 'mvccpb.Event',
    })
    assert.deepEqual(all_extension_numbers_response, { base_type_name: 'mvccpb.Event', extension_number: [] })
    for (const question of [
      { file_by_filename: 'none.proto' },
      { file_containing_symbol: 'balsa.v1' },
      { file_containing_extension: { containing_type: 'mvccpb.Event', extension_number: 1 } },
      { all_extension_numbers_of_type: 'none' },
      {},
    ]) {
      const { error_response } = await client.query(question)
      assert.equal((error_response as { error_code: number }).error_code, 5, JSON.stringify(question))
    }
  })

  it('rejects an invalid query and continues', async () => {
    const raw = new Client(node.clientAddress, credentials.createInsecure())
    const same = (bytes: Buffer): Buffer => bytes
    const stream = raw.makeBidiStreamRequest(
      '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
      same,
      same,
    )
    stream.write(Buffer.from([0x22, 0x05, 0x61]))
    const [error] = (await once(stream, 'error')) as [ServiceError]
    assert.equal(error.code, 13)
    raw.close()
    assert.ok((await client.services()).length > 0)
  })

  it('lets a client call a method using reflection alone, including the older version', async () => {
    const older = new ReflectionClient(node.clientAddress, 'v1alpha')
    const all = await older.filesFor({ file_containing_symbol: 'balsa.v1.Kv' })
    const definition = definitionOf(all)
    const kv = new PlainClient(node.clientAddress, definition, 'balsa.v1.Kv')
    await kv.call('Put', { key: Buffer.from('by reflection'), value: Buffer.from('x') })
    const { entry } = (await kv.call('Get', { key: Buffer.from('by reflection') })) as {
      entry: { value: Buffer }
    }
    assert.equal(entry.value.toString(), 'x')
    kv.close()
    older.close()
  })
})
