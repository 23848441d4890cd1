import { randomBytes } from 'node:crypto'
import { list, message, unlessZero } from '../../wire/encoding/codec.ts'
import {
  leaseId,
  type LeasePage,
  leasePages,
  leaseWithKeys,
  type LeaseQuery,
  type LeaseStatus,
} from '../../wire/keys/leases.ts'
import { Writer } from '../../wire/encoding/protobuf.ts'
import { needsLeader, triesOtherNodes } from '../../rpc/caller-headers.ts'
import { status } from '../../rpc/status.ts'
import { EtcdError, errors } from './errors.ts'
import type { EtcdNode } from './node.ts'
import type { Method } from './messages.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import { encodeResponse, statusOf, type MethodHandler, type EtcdStream, decodeRequest } from './calls.ts'

/** TTL bounds, in seconds. */
const MIN_TTL = 2n
const MAX_TTL = 9_000_000_000n

/** A stream is paused while it has this many renewals in flight, or this many unread bytes. */
const MAX_PENDING_RENEWALS = 1000
const MAX_UNREAD_BYTES = 1024 * 1024

/** Substituting another ID would not work: clients that choose their own ignore the one in the response. */
const NEGATIVE_ID = new EtcdError(
  status.INVALID_ARGUMENT,
  'negative lease IDs are not supported: use a positive ID, or 0 to generate one',
)

type ListedLease = Pick<LeaseStatus, 'id'>

/** LeaseLeasesResponse without its header. */
const leaseList = message<{ readonly leases: readonly ListedLease[] }>({
  leases: [2, list(message<ListedLease>({ id: [1, unlessZero(leaseId)] }), 'leases')],
})

interface LeaseRequest {
  readonly ID: string
}

/** The unary methods of `etcdserverpb.Lease`. */
export function leaseMethods(node: EtcdNode): Readonly<Record<string, MethodHandler>> {
  const { store } = node
  return {
    async LeaseGrant(request: LeaseRequest & { readonly TTL: string }, caller) {
      if (request.ID.startsWith('-')) throw NEGATIVE_ID
      const seconds = BigInt(request.TTL)
      if (seconds > MAX_TTL) throw errors.leaseTooLong
      const ttl = seconds < MIN_TTL ? MIN_TTL : seconds
      const operation = {
        type: 'grantLease',
        lease: idOf(request) || newLeaseId(),
        ttlMs: Number(ttl) * 1000,
      } as const
      const { lease } = await store.write(operation, caller)
      return { header: node.header(), ID: String(lease), TTL: String(ttl) }
    },
    async LeaseRevoke(request: LeaseRequest, caller) {
      const lease = idOf(request)
      if (lease === 0n) throw errors.leaseNotFound
      const { revision, succeeded } = await store.write({ type: 'revokeLease', lease }, caller)
      if (!succeeded) throw errors.leaseNotFound
      return { header: node.header(revision) }
    },
    async LeaseTimeToLive(request: LeaseRequest & { readonly keys: boolean }, caller) {
      await node.whenReplayed()
      const query = { leases: [idOf(request)], keys: request.keys, renew: false }
      const read = (page: LeaseQuery): Promise<LeasePage | undefined> => readLeases(node, page, caller)
      const status = query.leases[0] === 0n ? undefined : await leaseWithKeys(read, query)
      const { ttlMs = 0, leftMs = 0, keys = [] } = status ?? {}
      const response = { header: node.header(), ID: request.ID }
      if (ttlMs === 0) return { ...response, TTL: '-1' }
      // Whole seconds guaranteed to remain. As in etcd, a new lease has already used part of its first second.
      const remaining = Math.max(0, Math.ceil(leftMs / 1000) - 1)
      return { ...response, TTL: String(remaining), grantedTTL: secondsOf(ttlMs), keys }
    },
    async LeaseLeases(_request: object, caller) {
      await node.whenReplayed()
      const header = new Writer(64)
      node.writeHeader(header, node.revision)
      const parts = [header.finish()]
      // Each page is sorted and encoded as it arrives, so that a long list never blocks the node.
      for await (const page of leasePages((query) => readLeases(node, query, caller)))
        parts.push(leaseList.encode({ leases: page.toSorted((a, b) => a.leftMs - b.leftMs) }))
      return Buffer.concat(parts)
    },
  }
}

/** `Lease.LeaseKeepAlive`: each request renews a lease. The response for a lease that no longer exists has no TTL. */
export function keepAliveHandler(node: EtcdNode, method: Method): (stream: EtcdStream) => void {
  return (stream) => {
    let pending = 0
    let hasEnded = false
    const isBusy = (): boolean => pending >= MAX_PENDING_RENEWALS || stream.unsentBytes > MAX_UNREAD_BYTES
    const maybeResume = (): void => {
      if (!isBusy()) stream.resume()
    }
    const { account, address, authorization, peerName, span } = stream
    const caller = {
      account,
      address,
      authorization,
      peerName,
      span,
      needsLeader: needsLeader(stream.context.headers),
      triesOtherNodes: triesOtherNodes(stream.context.headers),
      cancelled: false,
    }
    const renew = async (bytes: Uint8Array): Promise<void> => {
      const request = decodeRequest<LeaseRequest>(method, bytes)
      // Take the revision before renewing, so that a client that sees the lease end later can tell which came first.
      const header = node.header()
      const query = { leases: [idOf(request)], keys: false, renew: true }
      const [status] = query.leases[0] === 0n ? [] : await leaseStatuses(node, query, caller)
      const { ttlMs = 0 } = status ?? {}
      const ttl = ttlMs === 0 ? {} : { TTL: secondsOf(ttlMs) }
      stream.send(encodeResponse(method, { header, ID: request.ID, ...ttl }))
    }
    stream.listen({
      message(bytes) {
        pending++
        if (isBusy()) stream.pause()
        renew(bytes)
          .then(() => {
            pending--
            maybeResume()
            if (hasEnded && pending === 0) stream.end()
          })
          .catch((error: unknown) => stream.finish(statusOf(error)))
      },
      left: maybeResume,
      ended() {
        hasEnded = true
        if (pending === 0) stream.end()
      },
      // A renewal that waits for a leader must not extend the lease of a client that is gone.
      closed: () => void (caller.cancelled = true),
    })
  }
}

async function leaseStatuses(
  node: EtcdNode,
  query: LeaseQuery,
  caller: Caller,
): Promise<readonly LeaseStatus[]> {
  return (await readLeases(node, query, caller))?.leases ?? []
}

async function readLeases(
  { store }: EtcdNode,
  query: LeaseQuery,
  caller: Caller,
): Promise<LeasePage | undefined> {
  const leases = { ...query, etcdRules: true }
  const request = { keys: [], leases, consistency: 'linearizable', revision: 0 } as const
  return (await store.read(request, caller)).rest
}

/** Generates a random ID, as etcd does. Clients assume that IDs are unique, even after a lease has ended. */
export function newLeaseId(): bigint {
  return (randomBytes(8).readBigUInt64BE() >> 2n) | (1n << 61n)
}

/**
 * The lease ID for a put; 0n for none. Negative IDs never exist, and the log cannot encode them. So an unused ID is
 * substituted, which fails like any unknown lease: only if the put is actually executed.
 */
export function leaseIdForPut(text: string): bigint {
  return text.startsWith('-') ? newLeaseId() : BigInt(text)
}

/** Parses a lease ID. Negative IDs never exist, so they map to 0n. */
function idOf({ ID }: LeaseRequest): bigint {
  const id = BigInt(ID)
  return id < 0n ? 0n : id
}

function secondsOf(milliseconds: number): string {
  return String(Math.ceil(milliseconds / 1000))
}
