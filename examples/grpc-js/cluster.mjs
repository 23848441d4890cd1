import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { credentials, loadPackageDefinition, Metadata, status } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'

const definition = loadSync('../../api/balsa.proto', {
  defaults: true,
  enums: String,
  longs: String, // Lease ids do not fit in a number.
})

/** Connects to a service on all nodes, with TLS, a token and retries. Returns a function that makes unary calls. */
export function connect(service) {
  const Client = loadPackageDefinition(definition).balsa.v1[service]
  const endpoints = env('BALSA_ENDPOINTS').replaceAll('https://', '')
  const tls = credentials.createSsl(tlsFile('CA'), tlsFile('KEY'), tlsFile('CERT'))
  const client = new Client(`ipv4:${endpoints}`, tls, {
    'grpc.service_config': readFileSync('../service-config.json', 'utf8'),
    // gRPC expects this one name in every node's certificate.
    'grpc.ssl_target_name_override': process.env.TLS_SERVER_NAME ?? 'localhost',
    // Only pings move a waiting call or a watch away from a silent node.
    'grpc.keepalive_time_ms': 3_000,
    'grpc.keepalive_timeout_ms': 3_000,
    'grpc.keepalive_permit_without_calls': 1,
    'grpc.max_reconnect_backoff_ms': 1_000,
  })
  const metadata = new Metadata()
  metadata.set('authorization', `Bearer ${env('BALSA_TOKEN')}`)
  // With this header, a node that is cut off refuses a call instead of waiting for a leader.
  metadata.set('hasleader', 'true')
  return (method, request, timeoutMs = 60_000) =>
    retry((options) => promisify(client[method]).call(client, request, metadata, options), timeoutMs)
}

/**
 * Makes a call that is safe to repeat. Attempt N gets N seconds, so a silent node cannot use up the timeout. With a
 * timeout of Infinity, attempts have no deadline, which can cost a waiter its place in the queue.
 */
async function retry(call, timeoutMs) {
  const endsAt = performance.now() + timeoutMs
  for (let attempt = 1; ; attempt++) {
    const deadline = Date.now() + Math.min(attempt * 1000, endsAt - performance.now())
    try {
      return await call(timeoutMs === Infinity ? {} : { deadline })
    } catch (error) {
      const isTransient = error.code === status.DEADLINE_EXCEEDED || error.code === status.UNAVAILABLE
      if (!isTransient || performance.now() >= endsAt) throw error
    }
  }
}

/** Exits once the output is written. A TLS handshake with a silent node would keep the process alive. */
export function exit() {
  process.stdout.write('', () => process.exit())
}

function tlsFile(name) {
  const path = process.env[`BALSA_CLIENT_TLS_${name}`]
  return path ? readFileSync(path) : null
}

function env(name) {
  if (!process.env[name]) throw new Error(`set ${name}`)
  return process.env[name]
}
