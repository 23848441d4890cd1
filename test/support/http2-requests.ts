import { once } from 'node:events'
import type { ClientHttp2Session, IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2'

export interface Http2Response {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

/** Sends an HTTP/2 request with Node's built-in client. */
export async function http2Request(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body?: string | Uint8Array,
): Promise<Http2Response> {
  const stream = session.request(headers, { endStream: body === undefined })
  if (body !== undefined) stream.end(body)
  const [[answer], pieces] = (await Promise.all([once(stream, 'response'), stream.toArray()])) as [
    [IncomingHttpHeaders & { readonly ':status': number }],
    Buffer[],
  ]
  return { status: answer[':status'], headers: answer, body: Buffer.concat(pieces) }
}
