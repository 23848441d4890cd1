import protobuf, {
  type Enum,
  type Field,
  type Namespace,
  type OneOf,
  type ReflectionObject,
} from 'protobufjs'
import descriptor, {
  type IDescriptorProto,
  type IEnumDescriptorProto,
  type IFieldDescriptorProto,
  type IServiceDescriptorProto,
} from 'protobufjs/ext/descriptor.js'

/** The .proto files of the client-facing services. Their imports are included too. */
const FILES = [
  ...['balsa/v1/kv.proto', 'balsa/v1/cluster.proto', 'balsa/v1/locks.proto'],
  ...['etcd/rpc.proto', 'etcd/lock.proto', 'etcd/election.proto'],
  'grpc/health/v1/health.proto',
]

/**
 * The standard error details that nodes send, which grpcurl can print only if reflection describes them. They are not in
 * `protos`, where their stubs would conflict with those of each language's own package.
 */
const ERROR_DETAILS_FILE = 'google/rpc/error_details.proto'
const DURATION_FILE = 'google/protobuf/duration.proto'
const ERROR_DETAILS = `
  syntax = "proto3";
  package google.rpc;
  import "${DURATION_FILE}";
  message ErrorInfo { string reason = 1; string domain = 2; map<string, string> metadata = 3; }
  message RetryInfo { google.protobuf.Duration retry_delay = 1; }`

/** A .proto file as a `FileDescriptorProto`. */
interface FileDescriptor {
  readonly bytes: Uint8Array
  /** The names of the files that it imports. */
  readonly imports: readonly string[]
}

/**
 * Descriptors for the .proto files of the client-facing services. The descriptors that protobufjs generates are
 * unusable: they lack imports, and their reserved ranges are wrong.
 */
export class FileDescriptors {
  /** The full names of the services. */
  readonly services: readonly string[]
  readonly #files = new Map<string, FileDescriptor>()
  /** Maps each fully qualified symbol to the name of its file. */
  readonly #symbols = new Map<string, string>()

  /**
   * Loads the files, each in a separate turn of the event loop.
   *
   * @param protos the resource `protos.json`
   */
  static async load(protos: Buffer): Promise<FileDescriptors> {
    const root = new protobuf.Root()
    const texts = JSON.parse(protos.toString()) as Record<string, string>
    texts[ERROR_DETAILS_FILE] = ERROR_DETAILS
    root.resolvePath = (_origin, target) => target
    root.fetch = (name, done) => void setImmediate(() => done(null!, texts[name]))
    await root.load([...FILES, ERROR_DETAILS_FILE], { keepCase: true })
    // The types that are built into protobufjs have no file name.
    root.lookupType('google.protobuf.Duration').filename = DURATION_FILE
    return new FileDescriptors(root.resolveAll())
  }

  private constructor(root: Namespace) {
    const contents = new Map<string, ReflectionObject[]>()
    for (const each of contentsOf(root)) {
      const name = fileNameOf(each)
      contents.set(name, [...(contents.get(name) ?? []), each])
    }
    const services: string[] = []
    for (const [name, objects] of contents) {
      this.#files.set(name, describe(name, objects))
      for (const each of objects) {
        for (const symbol of symbolsOf(each)) this.#symbols.set(symbol, name)
        if (each instanceof protobuf.Service) services.push(withoutDot(each.fullName))
      }
    }
    this.services = services.sort()
  }

  /** The named file, followed by its transitive imports. Undefined if there is no such file. */
  file(name: string): readonly Uint8Array[] | undefined {
    if (!this.#files.has(name)) return undefined
    // Iterating over a Set also visits items added during the loop.
    const names = new Set([name])
    for (const each of names) for (const needed of this.#files.get(each)!.imports) names.add(needed)
    return [...names].map((each) => this.#files.get(each)!.bytes)
  }

  /**
   * Like `file`, for the file that defines a service, method, message, field or enum.
   *
   * @param symbol its fully qualified name
   */
  fileContaining(symbol: string): readonly Uint8Array[] | undefined {
    const name = this.#symbols.get(withoutDot(symbol))
    return name === undefined ? undefined : this.file(name)
  }
}

/** The top-level services, messages and enums. */
function contentsOf(namespace: Namespace): ReflectionObject[] {
  return namespace.nestedArray.flatMap((each) => {
    const isPackage = each.constructor === protobuf.Namespace
    return isPackage ? contentsOf(each) : [each]
  })
}

function fileNameOf({ filename, parent }: ReflectionObject): string {
  return filename ?? fileNameOf(parent!)
}

function withoutDot(name: string): string {
  return name.replace(/^\./, '')
}

/** The full names of an object and everything in it. */
function symbolsOf(object: ReflectionObject): string[] {
  const nested: ReflectionObject[] = []
  if (object instanceof protobuf.Type)
    nested.push(...object.fieldsArray, ...object.oneofsArray, ...object.nestedArray)
  if (object instanceof protobuf.Service) nested.push(...object.methodsArray)
  const names = [withoutDot(object.fullName), ...nested.flatMap(symbolsOf)]
  if (!(object instanceof protobuf.Enum)) return names
  // Enum values belong to the enclosing scope, as in C++.
  const scope = withoutDot(object.parent!.fullName)
  return [...names, ...Object.keys(object.values).map((value) => `${scope}.${value}`)]
}

function describe(name: string, objects: readonly ReflectionObject[]): FileDescriptor {
  const types = objects.filter((each) => each instanceof protobuf.Type)
  const services = objects.filter((each) => each instanceof protobuf.Service)
  const needed = [...types.flatMap(typesIn), ...services.flatMap(typesIn)].map(fileNameOf)
  const imports = [...new Set(needed)].filter((each) => each !== name)
  const file = descriptor.FileDescriptorProto.fromObject({
    name,
    package: withoutDot(objects[0]!.parent!.fullName),
    dependency: imports,
    messageType: types.map(describeMessage),
    enumType: objects.filter((each) => each instanceof protobuf.Enum).map(describeEnum),
    service: services.map(describeService),
    syntax: 'proto3',
  })
  return { bytes: descriptor.FileDescriptorProto.encode(file).finish(), imports }
}

/** The messages and enums that a message or service references. */
function typesIn(object: protobuf.Type | protobuf.Service): ReflectionObject[] {
  if (object instanceof protobuf.Service) {
    return object.methodsArray.flatMap(({ resolvedRequestType, resolvedResponseType }) => [
      resolvedRequestType!,
      resolvedResponseType!,
    ])
  }
  const nested = object.nestedArray.filter((each) => each instanceof protobuf.Type)
  return [...object.fieldsArray.flatMap(({ resolvedType }) => resolvedType ?? []), ...nested.flatMap(typesIn)]
}

const REPEATED = 3
const SINGLE = 1

/** The values of `FieldDescriptorProto.Type`. */
const TYPES: Readonly<Record<string, number>> = {
  double: 1,
  float: 2,
  int64: 3,
  uint64: 4,
  int32: 5,
  fixed64: 6,
  fixed32: 7,
  bool: 8,
  string: 9,
  message: 11,
  bytes: 12,
  uint32: 13,
  enum: 14,
  sfixed32: 15,
  sfixed64: 16,
  sint32: 17,
  sint64: 18,
}

function describeMessage(type: protobuf.Type): IDescriptorProto {
  const isOptional = (oneof: OneOf): boolean => isProto3Optional(oneof.fieldsArray[0]!)
  // Synthetic oneofs, which only wrap an optional field, must come last.
  const oneofs = [...type.oneofsArray].sort((a, b) => Number(isOptional(a)) - Number(isOptional(b)))
  const maps = type.fieldsArray.filter((field) => field instanceof protobuf.MapField)
  const reserved = (type.reserved as (string | number[])[] | undefined) ?? []
  return {
    name: type.name,
    field: type.fieldsArray.map((field) => describeField(field, oneofs)),
    nestedType: [
      ...type.nestedArray.filter((each) => each instanceof protobuf.Type).map(describeMessage),
      ...maps.map(describeEntry),
    ],
    enumType: type.nestedArray.filter((each) => each instanceof protobuf.Enum).map(describeEnum),
    oneofDecl: oneofs.map(({ name }) => ({ name })),
    // The end of a range is inclusive in protobufjs, but exclusive in protobuf.
    reservedRange: reserved.flatMap((each) =>
      typeof each === 'string' ? [] : { start: each[0]!, end: each[1]! + 1 },
    ),
    reservedName: reserved.filter((each) => typeof each === 'string'),
  }
}

function isProto3Optional({ options }: Field): boolean {
  return options?.['proto3_optional'] === true
}

function describeField(field: Field, oneofs: readonly OneOf[]): IFieldDescriptorProto {
  const { id, name, partOf, repeated } = field
  const described = {
    name,
    number: id,
    jsonName: protobuf.util.camelCase(name),
    ...(partOf !== null && { oneofIndex: oneofs.indexOf(partOf) }),
    ...(isProto3Optional(field) && { proto3Optional: true }),
  }
  if (field instanceof protobuf.MapField) {
    const typeName = `${field.parent!.fullName}.${entryName(field)}`
    return { ...described, label: REPEATED, type: TYPES['message']!, typeName }
  }
  return {
    ...described,
    label: repeated ? REPEATED : SINGLE,
    ...describeType(field.type, field.resolvedType),
  }
}

function describeType(name: string, resolved: protobuf.Type | Enum | null): IFieldDescriptorProto {
  if (resolved === null) return { type: TYPES[name]! }
  const type = resolved instanceof protobuf.Enum ? 'enum' : 'message'
  return { type: TYPES[type]!, typeName: resolved.fullName }
}

/** A map is encoded as a list of key-value messages. */
function describeEntry(map: protobuf.MapField): IDescriptorProto {
  const key = { name: 'key', number: 1, label: SINGLE, ...describeType(map.keyType, null) }
  const value = { name: 'value', number: 2, label: SINGLE, ...describeType(map.type, map.resolvedType) }
  return { name: entryName(map), field: [key, value], options: { mapEntry: true } }
}

function entryName({ name }: ReflectionObject): string {
  return `${protobuf.util.ucFirst(protobuf.util.camelCase(name))}Entry`
}

function describeEnum({ name, values }: Enum): IEnumDescriptorProto {
  return { name, value: Object.entries(values).map(([value, number]) => ({ name: value, number })) }
}

function describeService({ name, methodsArray }: protobuf.Service): IServiceDescriptorProto {
  return {
    name,
    method: methodsArray.map((method) => ({
      name: method.name,
      inputType: method.resolvedRequestType!.fullName,
      outputType: method.resolvedResponseType!.fullName,
      clientStreaming: method.requestStream === true,
      serverStreaming: method.responseStream === true,
    })),
  }
}
