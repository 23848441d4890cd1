import type { PackageDefinition } from '@grpc/proto-loader'
import { Turns } from '../rpc/turns.ts'
import type { UnaryHandler } from '../rpc/unary-call.ts'
import type { Callers } from '../services/callers.ts'
import type { Router } from '../services/router.ts'
import type { MemberStatus } from '../wire/members.ts'
import { Writer } from '../wire/protobuf.ts'
import { authAnswers } from './admin/auth.ts'
import { clusterAnswers } from './admin/cluster.ts'
import { snapshotResponder, type WriteSnapshot } from './admin/snapshot.ts'
import { electionAnswers, observeHandler } from './coordination/election.ts'
import { kvAnswers } from './kv/kv.ts'
import { keepAliveHandler, leaseAnswers } from './lease.ts'
import { lockAnswers } from './coordination/lock.ts'
import { maintenanceAnswers } from './admin/maintenance.ts'
import { type RangeRequest, loadEtcdProtos, methodsOf, type Method } from './messages.ts'
import { EtcdNode, memberIdOf, type EtcdNodeParts } from './node.ts'
import { plainGets, plainPuts } from './kv/transcoding.ts'
import { streamRange } from './kv/range.ts'
import { EtcdStore } from './store.ts'
import { unaryHandler, type Answer, responsesHandler, type EtcdStream } from './calls.ts'
import { etcdNews, WatchStream } from './watch.ts'

export interface EtcdServicesParts extends Omit<EtcdNodeParts, 'store' | 'callers'> {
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
  ...parts
}: EtcdServicesParts): EtcdServices {
  const protos = loadEtcdProtos()
  const store = new EtcdStore(router, callers)
  // Some clients only watch or request the status. Their tokens must be kept alive too.
  const users: Pick<Callers, 'hash' | 'userOf' | 'userWith' | 'expiryOf'> = {
    userOf(asking) {
      store.used(asking)
      return callers.userOf(asking)
    },
    userWith: (login) => callers.userWith(login),
    hash: (password) => callers.hash(password),
    expiryOf: (asking, ifRenewed) => callers.expiryOf(asking, ifRenewed),
  }
  const node = new EtcdNode({ ...parts, callers: users, store })
  const url = (isSecure: boolean, address: string): string[] =>
    address === '' ? [] : [`${isSecure ? 'https' : 'http'}://${address}`]
  const memberOf = ({ id, peerAddress, clientAddress, voter }: MemberStatus): object => ({
    ID: memberIdOf(id),
    // As in etcd, a member that has not started yet has no name.
    name: clientAddress === '' ? '' : id,
    peerURLs: url(tls.nodes, peerAddress),
    clientURLs: url(tls.clients, clientAddress),
    isLearner: !voter,
  })
  const answers: Readonly<Record<string, Readonly<Record<string, Answer>>>> = {
    'etcdserverpb.KV': kvAnswers(node),
    'etcdserverpb.Lease': leaseAnswers(node),
    'etcdserverpb.Cluster': clusterAnswers(node, memberOf),
    'etcdserverpb.Maintenance': maintenanceAnswers(node),
    'etcdserverpb.Auth': authAnswers(node, users),
    'v3lockpb.Lock': lockAnswers(node, users),
    'v3electionpb.Election': electionAnswers(node, users),
  }
  const unary = Object.entries(answers).flatMap(([service, byName]) => {
    const methods = methodsOf(protos, service)
    return Object.entries(byName).map(([name, answer]): [string, UnaryHandler] => {
      const method = methods[name]!
      return [method.path, unaryHandler(method, answer)]
    })
  })
  const handlers = new Map(unary)
  const { Range, Put } = methodsOf(protos, 'etcdserverpb.KV')
  handlers.set(Range!.path, plainGets(node, handlers.get(Range!.path)!))
  handlers.set(Put!.path, plainPuts(node, handlers.get(Put!.path)!))
  const form = etcdNews(node)
  const turns = new Turns(node.clock)
  const snapshot = methodsOf(protos, 'etcdserverpb.Maintenance').Snapshot!
  const streams: [Method, (stream: EtcdStream, method: Method) => void][] = [
    [
      methodsOf(protos, 'etcdserverpb.Watch').Watch!,
      (stream, method) => stream.hear(new WatchStream({ node, callers: users, method, form, turns }, stream)),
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
        responsesHandler(method, (request: RangeRequest, caller, send) =>
          streamRange(node, request, caller, (response) => send(wrapped(response))),
        )(stream),
    ],
    [snapshot, responsesHandler(snapshot, snapshotResponder(node, snapshot, writeSnapshot))],
  ]
  return {
    protos,
    node,
    unary: handlers,
    streams: new Map(
      streams.map(([method, handle]) => [method.path, (stream: EtcdStream) => handle(stream, method)]),
    ),
  }
}

/** Wraps a RangeResponse in a RangeStreamResponse. */
function wrapped(response: readonly Uint8Array[]): readonly Uint8Array[] {
  const writer = new Writer(8)
  writer.head(
    1,
    response.reduce((size, part) => size + part.length, 0),
  )
  return [writer.finish(), ...response]
}
