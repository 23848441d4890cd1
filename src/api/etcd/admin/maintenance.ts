import { crc32 } from 'node:zlib'
import { type EtcdAlarm, textOf } from '../../../health/conditions.ts'
import { ADMIN_ONLY, ANY_USER } from '../../../kv/access/permissions.ts'
import { status } from '../../../rpc/status.ts'
import { WHOLE_RANGE, keyAfter } from '../../../wire/keys/range.ts'
import type { KeyEntry } from '../../../wire/types.ts'
import { Writer } from '../../../wire/encoding/protobuf.ts'
import { writeKeyValue } from '../messages.ts'
import { EtcdError, errors } from '../errors.ts'
import { memberIdOf, type EtcdNode } from '../node.ts'
import { uint } from '../kv/ranges.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import type { MethodHandler } from '../calls.ts'
import { alarmsOf } from './health.ts'

/** The etcd release whose API this implements. Clients use it for feature detection. */
export const ETCD_VERSION = '3.7.4'
export const ETCD_CLUSTER_VERSION = '3.7.0'

/** etcd's default quota, in bytes. Balsa has no quota: the disk is the limit. */
const DEFAULT_QUOTA = 2 * 1024 ** 3

const BLOCK_BYTES = 4096

const ALARM_TYPES: Readonly<Record<EtcdAlarm, number>> = Object.freeze({ NOSPACE: 1, CORRUPT: 2 })

/** Values of the `AlarmAction` enum. */
const LIST = 0
const ACTIVATE = 1

/** The unary methods of `etcdserverpb.Maintenance`. */
export function maintenanceMethods(node: EtcdNode): Readonly<Record<string, MethodHandler>> {
  const { replica, store } = node
  const self = memberIdOf(node.deps.id)

  return {
    // Unlike in etcd, this needs no user: health checks call it, and it exposes no keys or values.
    async Status(_request: object, caller) {
      // Keep a token alive even if it is only used for this call.
      node.store.touchToken(caller)
      await node.whenReplayed()
      const { leader, term, lastIndex, lastApplied, alarm } = replica.view()
      const disk = (await replica.diskStatus.read()) ?? replica.diskStatus.last
      const { stateBytes = 0, logBytes = 0, freeBytes = 0 } = disk ?? {}
      const inUse = sizeOnDisk(stateBytes)
      const size = inUse + sizeOnDisk(logBytes)
      const member = replica.memberChanges.list().find(({ id }) => id === node.deps.id)
      return {
        header: node.header(),
        version: ETCD_VERSION,
        dbSize: size,
        dbSizeInUse: inUse,
        storageVersion: ETCD_CLUSTER_VERSION,
        leader: leader === undefined ? '0' : memberIdOf(leader),
        raftIndex: lastIndex,
        raftTerm: term,
        raftAppliedIndex: lastApplied,
        errors: [
          ...(leader === undefined ? [errors.noLeader.message] : []),
          ...(alarm ? [textOf(alarm)] : []),
          ...alarmsOf(node.deps.conditions()).map((each) => `memberID:${self} alarm:${each} `),
        ],
        isLearner: member?.voter === false,
        // Clients warn when the database size approaches the quota.
        dbSizeQuota: size < DEFAULT_QUOTA ? DEFAULT_QUOTA : size + freeBytes,
        downgradeInfo: {},
      }
    },
    async Alarm({ action }: { readonly action: number }, caller) {
      await node.check(caller, action === LIST ? ANY_USER : ADMIN_ONLY)
      if (action === ACTIVATE)
        throw new EtcdError(
          status.UNIMPLEMENTED,
          'alarms cannot be activated manually: nodes raise and clear them automatically',
        )
      const raised = alarmsOf(node.deps.conditions()).map((alarm) => ({
        memberID: self,
        alarm: ALARM_TYPES[alarm],
      }))
      return { header: node.header(), alarms: raised }
    },
    // A no-op: the store compacts its files automatically.
    async Defragment(_request: object, caller) {
      await node.check(caller, ADMIN_ONLY)
      return {}
    },
    async Hash(_request: object, caller) {
      await node.check(caller, ADMIN_ONLY)
      return { header: node.header(), hash: crc32(replica.view().stateHash) }
    },
    async HashKV(request: { readonly revision: string }, caller) {
      await node.whenReplayed()
      const revision = uint(request.revision) || replica.machine.revision
      const hash = await hashAt(node, revision, caller)
      const compact = node.compactRevision || -1
      return { header: node.header(), hash, compact_revision: compact, hash_revision: revision }
    },
    async MoveLeader({ targetID }: { readonly targetID: string }, caller) {
      await node.check(caller, ADMIN_ONLY)
      const target = replica.memberChanges.list().find(({ id }) => memberIdOf(id) === targetID)
      if (target?.voter !== true) throw errors.badTransferee
      await store.call(node.deps.atLeader.transfer, { to: target.id }, caller)
      return { header: node.header() }
    },
    async Downgrade(_request: object, caller) {
      await node.check(caller, ADMIN_ONLY)
      throw new EtcdError(
        status.UNIMPLEMENTED,
        'to downgrade, restart the nodes one at a time with the older release: see `featureLevel` in `balsa status --json`',
      )
    },
  }
}

/** Rounds up to whole disk blocks. */
function sizeOnDisk(bytes: number): number {
  return Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES
}

/** Computes a checksum of all keys as of a revision. It is the same on every node. */
async function hashAt({ store }: EtcdNode, revision: number, caller: Caller): Promise<number> {
  let hash = 0
  let from: Uint8Array = new Uint8Array(0)
  for (;;) {
    const range = { ...WHOLE_RANGE, from, to: undefined }
    const page = await store.read({ keys: [], range, consistency: 'stale', revision }, caller)
    const writer = new Writer(64 * 1024)
    const entries = [...page.entries] as readonly KeyEntry[]
    for (const entry of entries) writeKeyValue(writer, 1, entry)
    hash = crc32(writer.finish(), hash)
    const last = entries.at(-1)
    if (page.rest?.more !== true || last === undefined) return hash
    from = keyAfter(last.key)
  }
}
