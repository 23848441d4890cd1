import type { Callers } from '../../services/callers.ts'
import { status } from '../../rpc/status.ts'
import { keyAfter } from '../../wire/range.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { keyValueOf, type Method } from '../messages.ts'
import { EtcdError } from '../errors.ts'
import { uint } from '../kv/ranges.ts'
import { leaseOfPut } from '../lease.ts'
import type { EtcdNode } from '../node.ts'
import { isPlace, KeyQueue, Patient, type Place } from './key-queue.ts'
import { encoded, type Answer, responsesHandler, type EtcdStream } from '../calls.ts'

const NOT_LEADER = new EtcdError(status.UNKNOWN, 'election: not leader')
const NO_LEADER = new EtcdError(status.UNKNOWN, 'election: no leader')
const NO_LEADER_KEY = new EtcdError(status.UNKNOWN, '"leader" field must be provided')

interface LeaderKey {
  readonly name: Uint8Array
  readonly key: Uint8Array
  readonly rev: string
  readonly lease: string
}

interface OfLeader {
  readonly leader: LeaderKey | null
}

interface OfElection {
  readonly name: Uint8Array
}

/** The unary methods of `v3electionpb.Election`. */
export function electionAnswers(
  node: EtcdNode,
  callers: Pick<Callers, 'userOf'>,
): Readonly<Record<string, Answer>> {
  return {
    async Campaign(request: OfElection & { readonly lease: string; readonly value: Uint8Array }, caller) {
      const { name, value } = request
      const patient = await Patient.of(caller, callers)
      const queue = new KeyQueue(node, name)
      const place = await queue.join(leaseOfPut(request.lease), value, patient)
      // The caller may have campaigned earlier with a different value.
      if (place.value !== undefined && Buffer.compare(place.value, value) !== 0)
        await queue.change(place, proposal(place, value), patient)
      if ((await queue.wait(place, patient)) === undefined) throw NOT_LEADER
      const { key, lease } = place
      return {
        header: node.header(),
        leader: { name, key, rev: place.revision, lease: String(lease) },
      }
    },
    async Proclaim({ leader, value }: OfLeader & { readonly value: Uint8Array }, caller) {
      const place = placeOf(leader)
      const queue = new KeyQueue(node, leader!.name)
      const { succeeded, revision } = await queue.change(place, proposal(place, value), caller)
      if (!succeeded) throw NOT_LEADER
      return { header: node.header(revision) }
    },
    async Leader({ name }: OfElection, caller) {
      const { entry, revision } = await new KeyQueue(node, name).head(caller)
      if (entry === undefined) throw NO_LEADER
      return { header: node.header(revision), kv: keyValueOf(entry) }
    },
    async Resign({ leader }: OfLeader, caller) {
      const place = placeOf(leader)
      const { key } = place
      const deletion = { type: 'delete', from: key, to: keyAfter(key), previous: false } as const
      const { revision } = await new KeyQueue(node, leader!.name).change(place, deletion, caller)
      return { header: node.header(revision) }
    },
  }
}

/**
 * `Election.Observe`: streams the current leader and each value it proclaims, then does the same for its successors.
 */
export function observeHandler(
  node: EtcdNode,
  callers: Pick<Callers, 'userOf'>,
  method: Method,
): (stream: EtcdStream) => void {
  return responsesHandler(method, async ({ name }: OfElection, caller, send) => {
    const tell = (entry: KeyEntry, revision: number): Promise<void> =>
      send(encoded(method, { header: node.header(revision), kv: keyValueOf(entry) }))
    const patient = await Patient.of(caller, callers)
    const queue = new KeyQueue(node, name)
    for (let previous: number | undefined; ;) {
      const { entry: leader, revision } = await queue.head(patient, previous)
      previous = leader?.createRevision
      if (leader !== undefined) await tell(leader, revision)
      for await (const { entry } of queue.changes(revision + 1, patient)) {
        const isLeader = leader !== undefined && Buffer.compare(entry.key, leader.key) === 0
        if (leader === undefined || (isLeader && !isPlace(entry))) break
        if (isLeader) await tell(entry, entry.modRevision)
      }
    }
  })
}

function placeOf(leader: LeaderKey | null): Place {
  if (leader === null) throw NO_LEADER_KEY
  // A negative revision must match no key, so map it to the maximum revision, which matches none either.
  const revision = leader.rev.startsWith('-') ? Number.MAX_SAFE_INTEGER : uint(leader.rev)
  return { key: leader.key, revision, lease: leaseOfPut(leader.lease) }
}

function proposal({ key, lease }: Place, value: Uint8Array) {
  return { type: 'put', key, value, lease, previous: false } as const
}
