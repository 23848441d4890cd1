import { AsyncLocalStorage } from 'node:async_hooks'
import net, { type Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { describe, mock, type TestOptions } from 'node:test'
import * as grpc from '@grpc/grpc-js'
import { grpcJsClient } from '../../src/rpc/grpc-js/client.ts'
import { grpcJsServer } from '../../src/rpc/grpc-js/server.ts'
import { Hosts, type Network, type OpenSocket } from '../../src/rpc/hosts.ts'
import { needs } from '../support/needs.ts'
import { stack, type TestStack } from './support.ts'

export const GRPC_JS: TestStack = { client: grpcJsClient(grpc), server: grpcJsServer(grpc) }

const dialing = new AsyncLocalStorage<Network>()

/** Runs test files, given relative to `test/`, on grpc-js. Only a slow test may call it, because it has its own process. */
export function runOnGrpcJs(files: readonly string[]): void {
  Object.assign(stack, GRPC_JS)
  redirectFakeHosts()
  for (const file of files) describe(`${file} on grpc-js`, async () => void (await import(`../${file}`)))
}

export const isGrpcJs = (): boolean => stack.client !== undefined

/** The options of a test that does not apply to grpc-js. */
export function notOnGrpcJs(reason: string): TestOptions {
  return needs({ what: `Balsa's own gRPC stack: ${reason}`, isMet: !isGrpcJs() })
}

/** Hosts on a fake network, which also supplies the sockets that grpc-js opens. */
export function fakeHosts(network: Network): Hosts {
  const hosts = new Hosts(network)
  const connect = hosts.connect.bind(hosts)
  hosts.connect = (host, port, listener, checksIdentity, open) => {
    const redirected: OpenSocket | undefined = open && ((...target) => dialing.run(network, open, ...target))
    return connect(host, port, listener, checksIdentity, redirected)
  }
  return hosts
}

function redirectFakeHosts(): void {
  const { connect } = net
  type Target = { host: string; port: number; signal?: AbortSignal }
  mock.method(net, 'connect', (...args: [Target, () => void]) => {
    const [{ host, port, signal }, onConnect] = args
    const network = dialing.getStore()
    if (network === undefined || signal === undefined) return connect(...args)
    return addAbortSignal(signal, network.connect(host, port) as Socket).once('connect', onConnect)
  })
}
