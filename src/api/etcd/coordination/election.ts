import { status } from '../../../rpc/status.ts'
import { keyAfter } from '../../../wire/keys/range.ts'
import type { KeyEntry } from '../../../wire/types.ts'
import { keyValueOf, type Method } from '../messages.ts'
import { EtcdError } from '../errors.ts'
import { uint } from '../kv/ranges.ts'
import { leaseIdForPut } from '../lease.ts'
import type { EtcdNode } from '../node.ts'
import type { Holder } from '../../../coordination/lock-transactions.ts'
import { BlockingCaller } from '../../queue/blocking-caller.ts'
import { EtcdQueue, isWaiter } from './queue.ts'
import { type MethodHandler, serverStreamHandler, type EtcdStream } from '../calls.ts'
import { unpooled } from '../../../common/unpooled.ts'

const NOT_LEADER = new EtcdError(status.UNKNOWN, 'election: not leader')
const NO_LEADER = new EtcdError(status.UNKNOWN, 'election: no leader')
const NO_LEADER_KEY = new EtcdError(status.UNKNOWN, '"leader" field must be provided')

interface LeaderKey {
  readonly name: Uint8Array
  readonly key: Uint8Array
  readonly rev: string
  readonly lease: string
}

interface LeaderKeyRequest {
  readonly leader: LeaderKey | null
}

interface ElectionRequest {
  readonly name: Uint8Array
}

/** The unary methods of `v3electionpb.Election`. */
export function electionMethods(node: EtcdNode): Readonly<Record<string, MethodHandler>> {
  return {
    async Campaign(
      request: ElectionRequest & { readonly lease: string; readonly value: Uint8Array },
      caller,
    ) {
      const { name, value } = request
      const blockingCaller = new BlockingCaller(caller, node.deps.guards)
      const queue = new EtcdQueue(node, name)
      const waiter = await queue.join(leaseIdForPut(request.lease), blockingCaller, value)
      if ((await queue.wait(waiter, blockingCaller)) === undefined) throw NOT_LEADER
      const { key, lease } = waiter
      return {
        header: node.header(),
        leader: { name, key, rev: waiter.token, lease: String(lease) },
      }
    },
    async Proclaim({ leader, value }: LeaderKeyRequest & { readonly value: Uint8Array }, caller) {
      const waiter = waiterOf(leader)
      const queue = new EtcdQueue(node, leader!.name)
      const { succeeded, revision } = await queue.change(waiter, putStep(waiter, value), caller)
      if (!succeeded) throw NOT_LEADER
      return { header: node.header(revision) }
    },
    async Leader({ name }: ElectionRequest, caller) {
      const { entry, revision } = await new EtcdQueue(node, name).head(caller)
      if (entry === undefined) throw NO_LEADER
      return { header: node.header(revision), kv: keyValueOf(entry) }
    },
    async Resign({ leader }: LeaderKeyRequest, caller) {
      const waiter = waiterOf(leader)
      const { key } = waiter
      const deletion = { type: 'delete', from: key, to: keyAfter(key), previous: false } as const
      const { revision } = await new EtcdQueue(node, leader!.name).change(waiter, deletion, caller)
      return { header: node.header(revision) }
    },
  }
}

/**
 * `Election.Observe`: streams the current leader and each value it proclaims, then does the same for its successors.
 */
export function observeHandler(node: EtcdNode, method: Method): (stream: EtcdStream) => void {
  // Observers share the encoded entry, because each of them may be slow to read it.
  let last: { readonly entry: KeyEntry; readonly bytes: Uint8Array } | undefined
  const responseOf = (entry: KeyEntry, revision: number): Uint8Array[] => {
    if (last?.entry.modRevision !== entry.modRevision || Buffer.compare(last.entry.key, entry.key) !== 0)
      last = { entry, bytes: method.responseSerialize({ kv: keyValueOf(entry) }) }
    return [method.responseSerialize({ header: node.header(revision) }), last.bytes]
  }
  return serverStreamHandler(
    node.deps.admission,
    method,
    'read',
    async ({ name }: ElectionRequest, caller, send) => {
      const blockingCaller = new BlockingCaller(caller, node.deps.guards)
      const queue = new EtcdQueue(node, name)
      // Returns no value, which each observer would hold for as long as the leader stays.
      const sendHead = async (previous: number | undefined) => {
        const { entry, revision } = await queue.head(blockingCaller, previous)
        const leader = entry && { key: unpooled(entry.key), createRevision: entry.createRevision }
        return { leader, revision, sent: entry && send(responseOf(entry, revision)) }
      }
      for (let previous: number | undefined; ;) {
        const { leader, revision, sent } = await sendHead(previous)
        previous = leader?.createRevision
        await sent
        for await (const { entry } of queue.changes(revision + 1, blockingCaller)) {
          const isLeader = leader !== undefined && Buffer.compare(entry.key, leader.key) === 0
          if (leader === undefined || (isLeader && !isWaiter(entry))) break
          if (isLeader) await send(responseOf(entry, entry.modRevision))
        }
      }
    },
  )
}

function waiterOf(leader: LeaderKey | null): Holder {
  if (leader === null) throw NO_LEADER_KEY
  // A negative revision must match no key, so map it to the maximum revision, which matches none either.
  const token = leader.rev.startsWith('-') ? Number.MAX_SAFE_INTEGER : uint(leader.rev)
  return { key: leader.key, token, lease: leaseIdForPut(leader.lease) }
}

function putStep({ key, lease }: Holder, value: Uint8Array) {
  return { type: 'put', key, value, lease, previous: false } as const
}
