import type { ServerDuplexStream, ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js'
import { type Duplex, Transform } from 'node:stream'
import { status } from '../rpc/status.ts'
import { bytes, list, message, optional, string, uint } from '../wire/codec.ts'
import { DescribedFiles } from './descriptors.ts'

/** Exactly one of these fields is set. */
interface Question {
  readonly file: string | undefined
  readonly symbol: string | undefined
  readonly extension: { readonly of: string } | undefined
  readonly extensionsOf: string | undefined
  readonly services: string | undefined
}

const question = message<Question>({
  file: [3, optional(string)],
  symbol: [4, optional(string)],
  extension: [5, optional(message<{ readonly of: string }>({ of: [1, string] }))],
  extensionsOf: [6, optional(string)],
  services: [7, optional(string)],
})

/** A request with its encoded bytes, which the response echoes. */
interface Asked extends Question {
  readonly bytes: Buffer
}

/** Only `question` and one other field are set. */
interface Answer {
  readonly question?: Uint8Array | undefined
  readonly files?: { readonly files: readonly Uint8Array[] } | undefined
  readonly extensions?: { readonly of: string } | undefined
  readonly services?: { readonly services: readonly { readonly name: string }[] } | undefined
  readonly error?: { readonly code: number; readonly message: string } | undefined
}

const answer = message<Answer>({
  question: [2, optional(bytes)],
  files: [4, optional(message<NonNullable<Answer['files']>>({ files: [1, list(bytes, 'files')] }))],
  extensions: [5, optional(message<NonNullable<Answer['extensions']>>({ of: [1, string] }))],
  services: [
    6,
    optional(
      message<NonNullable<Answer['services']>>({
        services: [1, list(message<{ readonly name: string }>({ name: [1, string] }), 'services')],
      }),
    ),
  ],
  error: [7, optional(message<NonNullable<Answer['error']>>({ code: [1, uint], message: [2, string] }))],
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
  let files: Promise<DescribedFiles> | undefined
  const answerAll = (call: ServerDuplexStream<Asked, Buffer>): void => {
    const answers = new Transform({
      objectMode: true,
      transform(asked: Asked, _encoding, done) {
        files ??= DescribedFiles.load()
        files
          .then((described) => answer.encode({ question: asked.bytes, ...answerTo(asked, described) }))
          .then((bytes) => done(null, bytes), done)
      },
    })
    answers.on('error', (error) => call.emit('error', error))
    call.pipe(answers).pipe(call as unknown as Duplex)
  }
  // The two versions differ only in name. Many clients support only the older one.
  for (const version of ['v1', 'v1alpha']) {
    const method = {
      path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
      requestStream: true,
      responseStream: true,
      requestSerialize: ({ bytes }: Asked) => bytes,
      requestDeserialize: (bytes: Buffer): Asked => ({ ...question.decode(bytes), bytes }),
      responseSerialize: same,
      responseDeserialize: same,
    }
    server.addService({ ServerReflectionInfo: method }, { ServerReflectionInfo: answerAll })
  }
}

function same(message: Buffer): Buffer {
  return message
}

function answerTo(asked: Asked, described: DescribedFiles): Answer {
  const { file, symbol, extension, extensionsOf, services } = asked
  const missing = (what: string): Answer => ({
    error: { code: status.NOT_FOUND, message: `There is no ${what}` },
  })
  if (services !== undefined) return { services: { services: described.services.map((name) => ({ name })) } }
  if (file !== undefined) {
    const files = described.file(file)
    return files === undefined ? missing(`file ${file}`) : { files: { files } }
  }
  if (symbol !== undefined) {
    const files = described.fileWith(symbol)
    return files === undefined ? missing(`symbol ${symbol}`) : { files: { files } }
  }
  // None of these messages can be extended.
  if (extension !== undefined) return missing(`extension of ${extension.of}`)
  if (extensionsOf !== undefined && described.fileWith(extensionsOf) !== undefined) {
    return { extensions: { of: extensionsOf } }
  }
  return missing(`message ${extensionsOf ?? 'in the request'}`)
}
