import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { loadSync } from '@grpc/proto-loader'
import protobuf, { type ReflectionObject } from 'protobufjs'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { applicationProto } from '../../scripts/protos/application-proto.mjs'
import { referencePage } from '../../scripts/protos/reference.mjs'
import { loadSchema } from '../../scripts/protos/schema.mjs'
import { HTTP_PATHS } from '../../src/api/etcd/json/paths.ts'

/** The names that generated code cannot use as they are. Go capitalizes fields and Java prefixes them, so keywords are safe. */
const RESERVED = {
  Python: `False None True and as assert async await break class continue def del elif else except finally for from global
    if import in is lambda nonlocal not or pass raise return self try while with yield`,
  Go: 'reset string proto_message proto_reflect marshal unmarshal extension_range_array extension_map descriptor',
  Java: `class cached_size serialized_size all_fields default_instance_for_type descriptor_for_type parser_for_type
    initialization_error_string unknown_fields`,
}

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8')

/** Every service, method, message, field and enum. */
function partsOf(object: ReflectionObject): ReflectionObject[] {
  const nested = object instanceof protobuf.Namespace ? object.nestedArray.flatMap(partsOf) : []
  if (object instanceof protobuf.Type) return [object, ...object.fieldsArray, ...nested]
  if (object instanceof protobuf.Service) return [object, ...object.methodsArray]
  return object instanceof protobuf.Enum ? [object] : nested
}

const parts = partsOf(loadSchema())

describe('the .proto files', () => {
  it('have a comment on everything public', () => {
    const values = parts
      .filter((part) => part instanceof protobuf.Enum)
      .flatMap(({ values, comments }) => Object.keys(values).filter((name) => !comments[name]))
    const others = parts.filter(({ comment }) => !comment).map(({ fullName }) => fullName)
    assert.deepEqual([...others, ...values], [])
  })

  it('let a program load kv.proto by itself', () => {
    assert.doesNotMatch(read('protos/balsa/v1/kv.proto'), /^import /m)
    assert.ok('Exchange' in loadSync(join(ROOT, 'protos/balsa/v1/kv.proto'))['balsa.v1.Kv']!)
  })

  it("have an HTTP path for each of etcd's methods, except RangeStream", () => {
    const paths = parts
      .filter((part) => part instanceof protobuf.Method)
      .map(({ parent, name }) => `/${parent!.fullName.slice(1)}/${name}`)
      .filter((path) => !path.startsWith('/balsa.'))
    assert.deepEqual(new Set(paths), new Set([...Object.keys(HTTP_PATHS), '/etcdserverpb.KV/RangeStream']))
  })

  it('match the files that are generated from them', () => {
    const page = read('docs/api-reference.md')
    assert.ok(page === referencePage(page), 'docs/api-reference.md is outdated: run `npm run protos`')
    assert.ok(
      read('api/balsa.proto') === applicationProto(),
      'api/balsa.proto is outdated: run `npm run protos`',
    )
  })
})

describe('api/balsa.proto', () => {
  const own = partsOf(protobuf.parse(read('api/balsa.proto'), { keepCase: true }).root.resolveAll())
  const names = own.flatMap((part) => [
    part.name,
    ...(part instanceof protobuf.Enum ? Object.keys(part.values) : []),
  ])

  it('has the wire format and JSON names of the full files', () => {
    const originals = new Map(parts.map((part) => [part.fullName, part]))
    const shapeOf = (part: ReflectionObject): unknown =>
      part instanceof protobuf.Field
        ? [part.id, part.type, part.repeated, part.map, part.partOf?.name]
        : JSON.stringify(part.toJSON())
    for (const part of own) {
      if (part instanceof protobuf.Namespace) continue
      const name = `${part.parent!.fullName}.${String(part.options?.json_name ?? part.name)}`
      assert.deepEqual(shapeOf(part), shapeOf(originals.get(name)!), name)
    }
  })

  it('has nothing that only nodes exchange or store', () => {
    for (const name of ['Command', 'ClientFrame', 'WriteTag', 'TokenChange'])
      assert.ok(!names.includes(name), name)
  })

  for (const [language, words] of Object.entries(RESERVED))
    it(`has no name that is reserved in ${language}`, () => {
      for (const word of words.split(/\s+/)) assert.ok(!names.includes(word), word)
    })
})
