// Usage: call-everything.ts HOST:PORT CA_FILE. Makes every call without a certificate, and prints those that were not refused.
import { readFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { request } from 'node:https'
import { everyCall } from './every-call.ts'

const [address, caFile] = process.argv.slice(2)
const [origin, ca] = [`https://${address}`, readFileSync(caFile!)]
const session = connect(origin, { ca })
const authorization = `Basic ${btoa('root:a guess')}`

function overHttp2(path: string, type: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': type, authorization })
    stream.on('error', reject).on('response', (headers) => {
      resolve(headers['grpc-status'] === '16' || headers[':status'] === 403)
      stream.close()
    })
    stream.end(Buffer.alloc(5))
  })
}

function overHttp1(path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const options = { ca, agent: false, headers: { authorization } }
    request(origin + path, options, (response) => resolve(response.resume().statusCode === 403))
      .on('error', reject)
      .end()
  })
}

const paths = [...everyCall().keys()].filter((name) => name.startsWith('/'))
for (const path of new Set([...paths, '/grpc.health.v1.Health/Check', '/metrics/../v3/kv/range'])) {
  const isGrpc = /^\/[^/]+\.[^/]+\//.test(path)
  const refusals = isGrpc
    ? [await overHttp2(path, 'application/grpc')]
    : [await overHttp2(path, 'application/json'), await overHttp1(path)]
  if (refusals.includes(false)) process.stdout.write(`${path}\n`)
}
session.close()
