import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { credentials, loadPackageDefinition, Metadata } from '@grpc/grpc-js'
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
    'grpc.keepalive_time_ms': 10_000,
    'grpc.max_reconnect_backoff_ms': 1_000,
  })
  const metadata = new Metadata()
  metadata.set('authorization', `Bearer ${env('BALSA_TOKEN')}`)
  return (method, request, timeoutMs = 60_000) =>
    promisify(client[method]).call(client, request, metadata, { deadline: Date.now() + timeoutMs })
}

function tlsFile(name) {
  const path = process.env[`BALSA_CLIENT_TLS_${name}`]
  return path ? readFileSync(path) : null
}

function env(name) {
  if (!process.env[name]) throw new Error(`set ${name}`)
  return process.env[name]
}
