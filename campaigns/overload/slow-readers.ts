import { request as httpRequest } from 'node:http'
import { connect } from 'node:http2'
import type { Readable } from 'node:stream'
import type { UnaryMethod } from '../../bench/clusters/unary.ts'
import { grpcFrame } from '../../bench/etcd/h2load.ts'
import { MessageReader } from '../../src/rpc/message-framing.ts'

/** The last value that a watch is sent. */
export const LAST_VALUE = Buffer.from('the end of a run')

/** The flow control window once a client reads. The default is much slower. */
const WINDOW_BYTES = 4 * 1024 * 1024

/** A client with one connection, which reads nothing until `reading` resolves. */
export interface SlowReader {
  readonly address: string
  readonly reading: Promise<void>
  /** The number of concurrent calls on a gRPC connection. */
  readonly calls: number
}

/** `complete`, `compacted`, `disconnected`, or an error status. */
export type Outcome = string

/** Makes gRPC calls. grpc-js would not do, because it reads ahead. */
export async function grpcCalls(
  reader: SlowReader,
  method: UnaryMethod,
  requestOf: (call: number) => object,
): Promise<Outcome[]> {
  const session = connect(`http://${reader.address}`, { maxSessionMemory: 1000 }).on('error', () => {})
  void reader.reading.then(() => {
    if (session.destroyed || session.connecting) return
    session.setLocalWindowSize(WINDOW_BYTES)
    session.settings({ initialWindowSize: WINDOW_BYTES })
  })
  const call = (request: object): Promise<Outcome> =>
    new Promise((resolve) => {
      const stream = session.request({
        ':method': 'POST',
        ':path': method.path,
        'content-type': 'application/grpc',
        te: 'trailers',
      })
      const onHeaders = ({ 'grpc-status': code }: { 'grpc-status'?: string }): void => {
        if (code !== undefined) resolve(code === '0' ? 'complete' : `status ${code}`)
      }
      stream
        .on('response', (headers: object) => onHeaders(headers))
        .on('trailers', (headers: object) => onHeaders(headers))
      stream.end(grpcFrame(method.requestSerialize(request)))
      const messages = new MessageReader(Infinity, {
        tooLarge() {},
        take(message) {
          if (message.subarray(-200).includes(LAST_VALUE)) return resolve('complete')
          const { compactRevision } = method.responseDeserialize(message) as { compactRevision?: number }
          if (compactRevision) resolve('compacted')
        },
      })
      void read(reader, stream, resolve, (bytes) => {
        if (method.responseStream) messages.read(bytes, 0, bytes.length)
      })
    })
  const outcomes = await Promise.all(Array.from({ length: reader.calls }, (_, i) => call(requestOf(i))))
  session.destroy()
  return outcomes
}

/** Posts JSON, with buffers as base64. */
export async function jsonCall(reader: SlowReader, path: string, body: object): Promise<Outcome[]> {
  const origin = `http://${reader.address}`
  const headers = { 'content-type': 'application/json', ...(path.startsWith('/v3/') ? {} : { origin }) }
  const request = httpRequest(origin + path, { method: 'POST', agent: false, headers })
  request.end(
    JSON.stringify(body, function (this: Record<string, unknown>, name, value: unknown) {
      const original = this[name]
      return Buffer.isBuffer(original) ? original.toString('base64') : value
    }),
  )
  const outcome = await new Promise<Outcome>((resolve) => {
    request.on('error', () => resolve('disconnected'))
    request.on('response', (response) => {
      response.on('end', () =>
        resolve(response.statusCode === 200 ? 'complete' : `status ${response.statusCode}`),
      )
      let tail = ''
      void read(reader, response, resolve, (bytes) => {
        tail = tail.slice(-200) + bytes.subarray(-200).toString()
        if (tail.includes(LAST_VALUE.toString('base64'))) resolve('complete')
        else if (tail.includes('"compact_revision"')) resolve('compacted')
      })
    })
  })
  request.destroy()
  return [outcome]
}

async function read(
  { reading }: SlowReader,
  stream: Readable,
  end: (outcome: Outcome) => void,
  onData: (bytes: Buffer) => void,
): Promise<void> {
  for (const event of ['error', 'close']) stream.on(event, () => end('disconnected'))
  await reading
  stream.on('data', onData)
}
