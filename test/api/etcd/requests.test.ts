import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { type Field, JsonCodec } from '../../../src/api/etcd/json/codec.ts'
import { withFastDecoder } from '../../../src/api/etcd/kv/requests.ts'
import { loadEtcdProtos, type Method, methodsOf } from '../../../src/api/etcd/messages.ts'
import { Writer } from '../../../src/wire/encoding/protobuf.ts'

const codec = new JsonCodec(loadEtcdProtos())
const methods = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')

/** Messages with fields in any order, duplicates, and several members of a oneof. */
function messages(type: string, depth = 0): fc.Arbitrary<Buffer> {
  const values = (field: Field): fc.Arbitrary<Buffer | number> => {
    if (field.type === 'TYPE_MESSAGE')
      return depth > 2 ? fc.constant(Buffer.of()) : messages(codec.nameOf(type, field.typeName), depth + 1)
    if (field.type === 'TYPE_BYTES') return fc.string().map((text) => Buffer.from(text))
    return fc.constantFrom(0, 1, 300, 2 ** 31, field.type === 'TYPE_INT64' ? Number.MAX_SAFE_INTEGER : 2)
  }
  const fields = codec.fieldsOf(type).map((field) => fc.tuple(fc.constant(field.number), values(field)))
  return fc.array(fc.oneof(...fields), { maxLength: depth === 1 ? 2 : 5 }).map((chosen) => {
    const writer = new Writer()
    for (const [number, value] of chosen) {
      if (typeof value === 'number') writer.uint(number, value)
      else writer.bytes(number, value)
    }
    return writer.finish()
  })
}

/** Leaves out absent fields, and the properties that name the member of a oneof. */
function decoded(method: Method, bytes: Buffer): unknown {
  const text = JSON.stringify(method.requestDeserialize(bytes), (name, value: unknown) =>
    name === 'request' || name === 'target_union' ? undefined : value,
  )
  return JSON.parse(text)
}

describe("the fast decoders of etcd's requests", () => {
  for (const name of ['Range', 'Put', 'DeleteRange', 'Txn']) {
    it(`agree with the generic decoder on ${name}`, async () => {
      const method = methods[name]!
      const requests = await fc.sample(messages(`etcdserverpb.${name}Request`), { seed: 1, numRuns: 600 })
      for (const lease of ['-1', '9007199254740993', '9223372036854775807'])
        requests.push(method.requestSerialize({ lease, limit: lease, compare: [{ lease }] }))
      for (const bytes of requests)
        assert.deepEqual(decoded(withFastDecoder(method), bytes), decoded(method, bytes))
    })
  }
})
