import type { PackageDefinition } from '@grpc/proto-loader'
import { Turns } from '../../rpc/turns.ts'
import type { UnaryHandler } from '../../rpc/unary-call.ts'
import type { Callers } from '../../requests/callers.ts'
import { limitCalls } from '../../requests/rate-limits/calls.ts'
import type { Router } from '../../requests/router.ts'
import type { MemberStatus } from '../../wire/members.ts'
import { Writer } from '../../wire/protobuf.ts'
import { authMethods } from './admin/auth.ts'
import { clusterMethods } from './admin/cluster.ts'
import { snapshotResponder, type WriteSnapshot } from './admin/snapshot.ts'
import { electionMethods, observeHandler } from './coordination/election.ts'
import { errors } from './errors.ts'
import { kvMethods } from './kv/kv.ts'
import { keepAliveHandler, leaseMethods } from './lease.ts'
import { lockMethods } from './coordination/lock.ts'
import { maintenanceMethods } from './admin/maintenance.ts'
import { type RangeRequest, loadEtcdProtos, methodsOf, type Method } from './messages.ts'
import { EtcdNode, memberIdOf, type EtcdNodeDeps } from './node.ts'
import { simpleGetHandler, simplePutHandler } from './kv/transcoding.ts'
import { streamRange } from './kv/range.ts'
import { EtcdStore } from './store.ts'
import { unaryHandler, type MethodHandler, serverStreamHandler, statusOf, type EtcdStream } from './calls.ts'
import { etcdEventFormat, WatchStream } from './watch.ts'

export interface EtcdServicesDeps extends Omit<EtcdNodeDeps, 'store' | 'callers'> {
  readonly router: Router
  readonly callers: Callers
  readonly writeSnapshot: WriteSnapshot
  /** Whether the client port and the peer port use TLS. */
  readonly tls: { readonly clients: boolean; readonly nodes: boolean }
}

/** The etcd API services. */
export interface EtcdServices {
  readonly protos: PackageDefinition
  readonly node: EtcdNode
  /** The handlers by path. */
  readonly unary: ReadonlyMap<string, UnaryHandler>
  readonly streams: ReadonlyMap<string, (stream: EtcdStream) => void>
}

/** Creates all etcd API services (see docs/etcd.md), as a translation layer over Balsa's store. */
export function etcdServices({
  router,
  callers,
  tls,
  writeSnapshot,
  ...deps
}: EtcdServicesDeps): EtcdServices {
  const protos = loadEtcdProtos()
  const store = new EtcdStore(router, callers)
  // Some clients only watch or request the status. Their tokens must be kept alive too.
  const users: Pick<Callers, 'hash' | 'userOf' | 'userWith' | 'expiryOf'> = {
    userOf(caller) {
      store.touchToken(caller)
      return callers.userOf(caller)
    },
    userWith: (login) => callers.userWith(login),
    hash: (password) => callers.hash(password),
    expiryOf: (caller, ifRenewed) => callers.expiryOf(caller, ifRenewed),
  }
  const node = new EtcdNode({ ...deps, callers: users, store })
  const url = (isSecure: boolean, address: string): string[] =>
    address === '' ? [] : [`${isSecure ? 'https' : 'http'}://${address}`]
  const toEtcdMember = ({ id, peerAddress, clientAddress, voter }: MemberStatus): object => ({
    ID: memberIdOf(id),
    // As in etcd, a member that has not started yet has no name.
    name: clientAddress === '' ? '' : id,
    peerURLs: url(tls.nodes, peerAddress),
    clientURLs: url(tls.clients, clientAddress),
    isLearner: !voter,
  })
  const methodsByService: Readonly<Record<string, Readonly<Record<string, MethodHandler>>>> = {
    'etcdserverpb.KV': kvMethods(node),
    'etcdserverpb.Lease': leaseMethods(node),
    'etcdserverpb.Cluster': clusterMethods(node, toEtcdMember),
    'etcdserverpb.Maintenance': maintenanceMethods(node),
    'etcdserverpb.Auth': authMethods(node, users),
    'v3lockpb.Lock': lockMethods(node, users),
    'v3electionpb.Election': electionMethods(node, users),
  }
  const unary = Object.entries(methodsByService).flatMap(([service, byName]) => {
    const methods = methodsOf(protos, service)
    return Object.entries(byName).map(([name, handler]): [string, UnaryHandler] => {
      const method = methods[name]!
      return [method.path, unaryHandler(method, handler)]
    })
  })
  const handlers = new Map(unary)
  const { Range, Put } = methodsOf(protos, 'etcdserverpb.KV')
  handlers.set(Range!.path, simpleGetHandler(node, handlers.get(Range!.path)!))
  handlers.set(Put!.path, simplePutHandler(node, handlers.get(Put!.path)!))
  const format = etcdEventFormat(node)
  const turns = new Turns(node.clock)
  const snapshot = methodsOf(protos, 'etcdserverpb.Maintenance').Snapshot!
  const streams: [Method, (stream: EtcdStream, method: Method) => void][] = [
    [
      methodsOf(protos, 'etcdserverpb.Watch').Watch!,
      (stream, method) =>
        stream.listen(new WatchStream({ node, callers: users, method, format, turns }, stream)),
    ],
    [
      methodsOf(protos, 'etcdserverpb.Lease').LeaseKeepAlive!,
      (stream, method) => keepAliveHandler(node, method)(stream),
    ],
    [
      methodsOf(protos, 'v3electionpb.Election').Observe!,
      (stream, method) => observeHandler(node, users, method)(stream),
    ],
    [
      methodsOf(protos, 'etcdserverpb.KV').RangeStream!,
      (stream, method) =>
        serverStreamHandler(node.deps, method, (request: RangeRequest, caller, send) =>
          streamRange(node, request, caller, (response) => send(wrapRangeResponse(response))),
        )(stream),
    ],
    [snapshot, serverStreamHandler(node.deps, snapshot, snapshotResponder(node, snapshot, writeSnapshot))],
  ]
  return {
    protos,
    node,
    unary: deps.limiter
      ? limitCalls(deps.limiter, callers, handlers, () => statusOf(errors.tooManyRequests))
      : handlers,
    streams: new Map(
      streams.map(([method, handle]) => [method.path, (stream: EtcdStream) => handle(stream, method)]),
    ),
  }
}

/** Wraps a RangeResponse in a RangeStreamResponse. */
function wrapRangeResponse(response: readonly Uint8Array[]): readonly Uint8Array[] {
  const writer = new Writer(8)
  writer.head(
    1,
    response.reduce((size, part) => size + part.length, 0),
  )
  return [writer.finish(), ...response]
}
