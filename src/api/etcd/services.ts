import type { PackageDefinition } from '@grpc/proto-loader'
import type { Callers } from '../../requests/callers.ts'
import type { Api, UnaryRoute } from '../../requests/interceptors.ts'
import type { Router } from '../../requests/router.ts'
import type { MemberStatus } from '../../wire/admin/members.ts'
import { Writer } from '../../wire/encoding/protobuf.ts'
import { authMethods } from './admin/auth.ts'
import { clusterMethods } from './admin/cluster.ts'
import { snapshotResponder, type WriteSnapshot } from './admin/snapshot.ts'
import { electionMethods, observeHandler } from './coordination/election.ts'
import { errors } from './errors.ts'
import { kvMethods } from './kv/kv.ts'
import { keepAliveHandler, leaseMethods } from './lease.ts'
import { lockMethods } from './coordination/lock.ts'
import { maintenanceMethods } from './admin/maintenance.ts'
import { type RangeRequest, loadEtcdProtos, methodsOf } from './messages.ts'
import { EtcdNode, memberIdOf, type EtcdNodeDeps } from './node.ts'
import { simpleGetHandler, simplePutHandler } from './kv/transcoding.ts'
import { streamRange } from './kv/range.ts'
import { EtcdStore } from './store.ts'
import {
  blockingHandler,
  unaryHandler,
  type MethodHandler,
  serverStreamHandler,
  statusOf,
  type EtcdStream,
} from './calls.ts'
import { WatchStream } from './watch.ts'
import type { CallClass } from '../../requests/admission.ts'
import type { TokenSigner } from '../../requests/tokens/signer.ts'
import { etcdEventFormat } from './watch-events.ts'
import { withFastDecoder } from './kv/requests.ts'

export interface EtcdServicesDeps extends Omit<EtcdNodeDeps, 'store' | 'callers'> {
  readonly router: Router
  readonly callers: Callers
  readonly signer: TokenSigner
  readonly writeSnapshot: WriteSnapshot
  /** Whether the client port and the peer port use TLS. */
  readonly tls: { readonly clients: boolean; readonly nodes: boolean }
}

export interface EtcdServices extends Api<EtcdStream> {
  readonly protos: PackageDefinition
  readonly node: EtcdNode
}

/** The class of each unary method. */
const CLASSES = Object.entries({
  probe: ['Status', 'Alarm'],
  control: [
    'MemberList',
    'MemberAdd',
    'MemberRemove',
    'MemberPromote',
    'MemberUpdate',
    'MoveLeader',
    'Downgrade',
  ],
  read: [
    ...['Range', 'LeaseTimeToLive', 'LeaseLeases', 'Leader', 'Hash', 'HashKV'],
    ...['AuthStatus', 'Authenticate', 'UserGet', 'UserList', 'RoleGet', 'RoleList'],
  ],
  write: [
    ...['Put', 'DeleteRange', 'Txn', 'Compact', 'Defragment', 'LeaseGrant', 'LeaseRevoke'],
    ...['Lock', 'Unlock', 'Campaign', 'Proclaim', 'Resign', 'AuthEnable', 'AuthDisable'],
    ...['UserAdd', 'UserChangePassword', 'UserDelete', 'UserGrantRole', 'UserRevokeRole'],
    ...['RoleAdd', 'RoleDelete', 'RoleGrantPermission', 'RoleRevokePermission'],
  ],
}) as [CallClass, string[]][]

type Users = Pick<TokenSigner, 'issue'> & Pick<Callers, 'hash' | 'userOf' | 'userWith'>

/** Creates all etcd API services (see docs/etcd.md), as a translation layer over Balsa's store. */
export function etcdServices({
  router,
  callers,
  signer,
  tls,
  writeSnapshot,
  ...deps
}: EtcdServicesDeps): EtcdServices {
  const protos = loadEtcdProtos()
  const store = new EtcdStore(router, callers, deps.clock)
  // Some clients only watch or request the status. Their tokens must be kept alive too.
  const users: Users = {
    userOf(caller) {
      store.touchToken(caller)
      return callers.userOf(caller)
    },
    userWith: (login) => callers.userWith(login),
    issue: (claims, passwordHash) => signer.issue(claims, passwordHash),
    hash: (password) => callers.hash(password),
  }
  const node = new EtcdNode({ ...deps, callers: users, store })
  return {
    protos,
    node,
    unary: unaryRoutes(protos, node, users, tls),
    streams: streamHandlers(protos, node, writeSnapshot),
    statusOf: () => statusOf(errors.tooManyRequests),
  }
}

function unaryRoutes(
  protos: PackageDefinition,
  node: EtcdNode,
  users: Users,
  tls: EtcdServicesDeps['tls'],
): EtcdServices['unary'] {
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
    'v3lockpb.Lock': lockMethods(node),
    'v3electionpb.Election': electionMethods(node),
  }
  const routes = new Map<string, UnaryRoute>()
  for (const [service, handlers] of Object.entries(methodsByService)) {
    for (const [name, handler] of Object.entries(handlers)) {
      const method = methodsOf(protos, service)[name]!
      const [callClass] = CLASSES.find(([, names]) => names.includes(name))!
      const handlerOf = name === 'Lock' || name === 'Campaign' ? blockingHandler : unaryHandler
      const handle = handlerOf(withFastDecoder(method), handler)
      const shortcut = name === 'Range' ? simpleGetHandler : name === 'Put' ? simplePutHandler : undefined
      routes.set(method.path, { class: callClass, handle: shortcut?.(node, handle) ?? handle })
    }
  }
  return routes
}

function streamHandlers(
  protos: PackageDefinition,
  node: EtcdNode,
  writeSnapshot: WriteSnapshot,
): EtcdServices['streams'] {
  const { admission, guards } = node.deps
  const watch = methodsOf(protos, 'etcdserverpb.Watch').Watch!
  const keepAlive = methodsOf(protos, 'etcdserverpb.Lease').LeaseKeepAlive!
  const observe = methodsOf(protos, 'v3electionpb.Election').Observe!
  const range = methodsOf(protos, 'etcdserverpb.KV').RangeStream!
  const snapshot = methodsOf(protos, 'etcdserverpb.Maintenance').Snapshot!
  const { scheduler } = node.replica
  const watchDeps = { node, admission, guards, scheduler, method: watch, format: etcdEventFormat(node) }
  return new Map<string, (stream: EtcdStream) => void>([
    [watch.path, (stream) => stream.listen(new WatchStream(watchDeps, stream))],
    [keepAlive.path, keepAliveHandler(node, keepAlive)],
    [observe.path, observeHandler(node, observe)],
    [
      range.path,
      serverStreamHandler(admission, range, 'read', (request: RangeRequest, caller, send) =>
        streamRange(node, request, caller, (response) => send(wrapRangeResponse(response))),
      ),
    ],
    [
      snapshot.path,
      serverStreamHandler(admission, snapshot, 'bulk', snapshotResponder(node, snapshot, writeSnapshot)),
    ],
  ])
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
