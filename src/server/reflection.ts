import type { ServerDuplexStream, ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js'
import { type Duplex, Transform } from 'node:stream'
import { status } from '../rpc/status.ts'
import { bytes, list, message, optional, string, uint } from '../wire/encoding/codec.ts'
import { readResource } from '../resources/files.ts'
import { loadPackage } from '../workarounds/load-package.ts'
import type { FileDescriptors } from './descriptors.ts'
import { internalStatus } from '../rpc/grpc-errors.ts'

/** Exactly one of these fields is set. */
interface ReflectionRequest {
  readonly file: string | undefined
  readonly symbol: string | undefined
  readonly extension: { readonly of: string } | undefined
  readonly extensionsOf: string | undefined
  readonly services: string | undefined
}

const requestCodec = message<ReflectionRequest>({
  file: [3, optional(string)],
  symbol: [4, optional(string)],
  extension: [5, optional(message<{ readonly of: string }>({ of: [1, string] }))],
  extensionsOf: [6, optional(string)],
  services: [7, optional(string)],
})

/** A request with its encoded bytes, which the response echoes. */
interface ReceivedRequest extends ReflectionRequest {
  readonly bytes: Buffer
}

/** Only `question` and one other field are set. */
interface ReflectionResponse {
  readonly question?: Uint8Array | undefined
  readonly files?: { readonly files: readonly Uint8Array[] } | undefined
  readonly extensions?: { readonly of: string } | undefined
  readonly services?: { readonly services: readonly { readonly name: string }[] } | undefined
  readonly error?: { readonly code: number; readonly message: string } | undefined
}

const responseCodec = message<ReflectionResponse>({
  question: [2, optional(bytes)],
  files: [
    4,
    optional(message<NonNullable<ReflectionResponse['files']>>({ files: [1, list(bytes, 'files')] })),
  ],
  extensions: [5, optional(message<NonNullable<ReflectionResponse['extensions']>>({ of: [1, string] }))],
  services: [
    6,
    optional(
      message<NonNullable<ReflectionResponse['services']>>({
        services: [1, list(message<{ readonly name: string }>({ name: [1, string] }), 'services')],
      }),
    ),
  ],
  error: [
    7,
    optional(message<NonNullable<ReflectionResponse['error']>>({ code: [1, uint], message: [2, string] })),
  ],
})

/** Accepts services written for grpc-js. */
interface Server {
  addService(definition: ServiceDefinition, implementation: UntypedServiceImplementation): void
}

/**
 * Adds gRPC server reflection, which lets clients such as grpcurl discover a server's services
 * (https://github.com/grpc/grpc/blob/master/doc/server-reflection.md). The .proto files are loaded on first use.
 */
export function addReflection(server: Server): void {
  let files: Promise<FileDescriptors> | undefined
  const handleStream = (call: ServerDuplexStream<ReceivedRequest, Buffer>): void => {
    const responses = new Transform({
      objectMode: true,
      transform(request: ReceivedRequest, _encoding, done) {
        files ??= loadPackage('descriptors').FileDescriptors.load(readResource('protos.json'))
        files
          .then((descriptors) =>
            responseCodec.encode({ question: request.bytes, ...responseTo(request, descriptors) }),
          )
          .then((bytes) => done(null, bytes), done)
      },
    })
    responses.on('error', (error) => call.emit('error', internalStatus(error)))
    call.pipe(responses).pipe(call as unknown as Duplex)
  }
  // The two versions differ only in name. Many clients support only the older one.
  for (const version of ['v1', 'v1alpha']) {
    const method = {
      path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
      requestStream: true,
      responseStream: true,
      requestSerialize: ({ bytes }: ReceivedRequest) => bytes,
      requestDeserialize: (bytes: Buffer): ReceivedRequest => ({ ...requestCodec.decode(bytes), bytes }),
      responseSerialize: passThrough,
      responseDeserialize: passThrough,
    }
    server.addService({ ServerReflectionInfo: method }, { ServerReflectionInfo: handleStream })
  }
}

function passThrough(message: Buffer): Buffer {
  return message
}

function responseTo(request: ReceivedRequest, descriptors: FileDescriptors): ReflectionResponse {
  const { file, symbol, extension, extensionsOf, services } = request
  const notFound = (what: string): ReflectionResponse => ({
    error: { code: status.NOT_FOUND, message: `There is no ${what}` },
  })
  if (services !== undefined)
    return { services: { services: descriptors.services.map((name) => ({ name })) } }
  if (file !== undefined) {
    const files = descriptors.file(file)
    return files === undefined ? notFound(`file ${file}`) : { files: { files } }
  }
  if (symbol !== undefined) {
    const files = descriptors.fileContaining(symbol)
    return files === undefined ? notFound(`symbol ${symbol}`) : { files: { files } }
  }
  // None of these messages can be extended.
  if (extension !== undefined) return notFound(`extension of ${extension.of}`)
  if (extensionsOf !== undefined && descriptors.fileContaining(extensionsOf) !== undefined) {
    return { extensions: { of: extensionsOf } }
  }
  return notFound(`message ${extensionsOf ?? 'in the request'}`)
}
