import type * as grpc from '@grpc/grpc-js'
import { Headers } from '../http2/headers.ts'
import { type Field, HeaderDecoder } from '../http2/hpack.ts'

/** The package. It is passed in, because a node has a bundled copy, while the library uses the application's. */
export type Grpc = Omit<typeof grpc, 'default'>

/** grpc-js sends these fields itself. */
const RESERVED = /^(?::|(?:content-type|te|grpc-(?:accept-encoding|message|status))$)/

/** Decodes a block from `encodeHeaders`. Calls pass blocks around, because the default stack reuses them. */
export function headersIn(block: Uint8Array): Headers {
  return new Headers(new HeaderDecoder().decode(Buffer.from(block), 0, block.length, Infinity))
}

/** Throws if a value is not printable ASCII. */
export function toMetadata({ Metadata }: Grpc, { fields }: Headers): grpc.Metadata {
  const metadata = new Metadata()
  for (const [name, value] of fields)
    if (!RESERVED.test(name)) metadata.add(name, name.endsWith('-bin') ? Buffer.from(value, 'base64') : value)
  return metadata
}

/** @param reserved the fields that grpc-js has removed */
export function toHeaders(reserved: Readonly<Record<string, string>>, metadata: grpc.Metadata): Headers {
  const fields = Object.entries({ ...metadata.toHttp2Headers(), ...reserved }).flatMap(([name, values]) =>
    [values ?? []].flat().map((value): Field => [name, String(value)]),
  )
  return new Headers({ fields, isTruncated: false })
}
