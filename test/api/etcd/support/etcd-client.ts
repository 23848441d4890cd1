import { connect } from 'node:http2'
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader'
import { PROTOS } from '../../../../src/wire/proto.ts'
import { PlainClient } from '../../../requests/support/plain-client.ts'
import { http2Request } from '../../../support/http2-requests.ts'
import { HTTP_PATHS } from '../../../../src/api/etcd/json/paths.ts'

/** etcd's API as clients in other languages see it. Bytes are base64, as in JSON. */
export const ETCD_PROTOS = loadSync(['etcd/rpc.proto', 'etcd/lock.proto', 'etcd/election.proto'], {
  includeDirs: [PROTOS],
  ...{ keepCase: true, longs: String, enums: String, bytes: String },
})

/** Calls a node. Resolves to the response, or to `{ code, message }`. */
export type EtcdCall = (method: string, request: object) => Promise<object>

/**
 * Calls over gRPC, with method names like `KV.Range`. A streaming method gets one request, and its last response is
 * returned.
 */
export function byGrpc(address: string): EtcdCall & Disposable {
  return grpcCaller(address, {})
}

/** Like `byGrpc`, but authenticated with a token. */
export function withToken(address: string, token: string): EtcdCall & Disposable {
  return grpcCaller(address, { token })
}

function grpcCaller(address: string, headers: Readonly<Record<string, string>>): EtcdCall & Disposable {
  const clients = new Map<string, PlainClient>()
  const ask: EtcdCall = async (method, request) => {
    const [service, name] = method.split('.') as [string, string]
    const scope = { Lock: 'v3lockpb', Election: 'v3electionpb' }[service] ?? 'etcdserverpb'
    let client = clients.get(service)
    if (client === undefined) {
      client = new PlainClient(address, ETCD_PROTOS, `${scope}.${service}`, headers)
      clients.set(service, client)
    }
    try {
      const { requestStream, responseStream } = (ETCD_PROTOS[`${scope}.${service}`] as ServiceDefinition)[
        name
      ]!
      if (responseStream && !requestStream) return omitEmpty((await client.responses(name, request)).at(-1)!)
      return omitEmpty(
        requestStream ? (await client.stream(name, [request])).at(-1)! : await client.call(name, request),
      )
    } catch (error) {
      const { code, details } = error as { code: number; details: string }
      return { code, message: details }
    }
  }
  return Object.assign(ask, {
    [Symbol.dispose]: () => {
      for (const client of clients.values()) client.close()
    },
  })
}

/** Calls over HTTP with JSON. The path comes from the method's options. */
export function byJson(address: string): EtcdCall {
  return async (method, request) => {
    const response = await fetch(`http://${address}${pathOf(method)}`, {
      method: 'POST',
      body: JSON.stringify(request),
    })
    return (await response.json()) as object
  }
}

/** Like `byJson`, but over HTTP/2. */
export function byJsonOverHttp2(address: string): EtcdCall & Disposable {
  const session = connect(`http://${address}`)
  const ask: EtcdCall = async (method, request) => {
    const asked = { ':method': 'POST', ':path': pathOf(method) }
    const { body } = await http2Request(session, asked, JSON.stringify(request))
    return JSON.parse(body.toString()) as object
  }
  return Object.assign(ask, { [Symbol.dispose]: () => session.destroy() })
}

function pathOf(method: string): string {
  const [service, name] = method.split('.') as [string, string]
  const scope = { Lock: 'v3lockpb', Election: 'v3electionpb' }[service] ?? 'etcdserverpb'
  return HTTP_PATHS[`/${scope}.${service}/${name}`]![0]!
}

/** Drops empty fields, as JSON does, because some encoders write them. */
export function omitEmpty(value: object): object {
  const entries = Object.entries(value).flatMap(([name, field]: [string, unknown]) => {
    if (Array.isArray(field)) {
      const items = field.map((item: unknown) =>
        typeof item === 'object' ? omitEmpty(item as object) : item,
      )
      return items.length === 0 ? [] : [[name, items]]
    }
    if (typeof field === 'object' && field !== null) return [[name, omitEmpty(field)]]
    return ['0', 0, '', false].includes(field as string) ? [] : [[name, field]]
  })
  return Object.fromEntries(entries) as object
}
