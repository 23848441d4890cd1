import { KV_TUNING } from '../../src/kv/limits.ts'
import { Cost } from '../../src/kv/long-work.ts'
import type { Operation } from '../../src/kv/types.ts'
import { type AccessChange, toAccessChange } from '../../src/wire/access/access-control.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { NO_BYTES } from '../../src/wire/encoding/protobuf.ts'
import { keyAfter, type KeyRange, prefixEnd, WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import type { Condition, Step, Transaction } from '../../src/wire/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { MIB } from '../../src/common/units.ts'
import { bytes, Replica } from '../../test/kv/support.ts'
import { Rng } from '../sim/engine/rng.ts'

/** A slice may exceed its budget by one step, such as a block of keys or a large value. */
export const MAX_SLICE_WORK = 2 * KV_TUNING.workPerTurn

/** The work allowed per item of the request and per key of the store, besides that for the bytes. */
export const MAX_WORK_PER_ITEM = 50

/** The store has keys under these prefixes: live ones, deleted ones, overwritten ones, large ones, and none. */
const PREFIXES = ['live/', 'gone/', 'churn/', 'large/', 'new/'] as const

const LARGE_KEYS = 8
const LARGE_BYTES = 256 * 1024

export interface Finding {
  readonly seed: number
  /** Describes the request. */
  readonly shape: string
  readonly isRefused: boolean
  readonly maxSliceWork: number
  /** The work, less that of reading each byte twice, divided by the number of items and keys. */
  readonly workPerItem: number
}

/**
 * Applies one transaction that a seed derives, and counts its work. It has a few groups of `count` similar items each,
 * because work that grows too fast comes from one group meeting another, or meeting the store.
 */
export async function measure(seed: number, count: number): Promise<Finding> {
  const rng = Rng.of(seed, 'work')
  const { replica, oldRevision } = await storeOf(count)
  const [etcdRules, hasQuotas, hasUsers] = [rng.chance(0.5), rng.chance(0.6), rng.chance(0.3)]
  if (hasQuotas) setQuotas(replica, rng)
  if (hasUsers) addUser(replica)
  const groups = Array.from({ length: 1 + rng.below(4) }, (_, i) =>
    groupOf(rng, count, i, etcdRules ? oldRevision : 0),
  )
  const operation: Operation = {
    ...{ type: 'transaction', conditions: [], otherwise: [], maxAnswerBytes: 4 * MIB, etcdRules },
    then: [put('live/done'), ...groups.flatMap(({ steps }) => steps)],
  }
  const command = { session: 0, sequence: 0, firstUnacked: 0, operation, ...(hasUsers && { user: 'app' }) }
  const entry = replica.log.add(EntryKind.Command, encodeCommand(command))
  const { machine } = replica
  const startedAt = machine.work
  let [maxSliceWork, result]: [number, ReturnType<typeof machine.applyPart>] = [0, undefined]
  while (result === undefined) {
    const before = machine.work
    result = machine.applyPart(entry)
    maxSliceWork = Math.max(maxSliceWork, machine.work - before)
  }
  const byteWork = 2 * 2 * LARGE_KEYS * LARGE_BYTES * Cost.byte
  const options = [etcdRules && "etcd's rules", hasQuotas && 'quotas', hasUsers && 'users'].filter(Boolean)
  return {
    seed,
    shape: `${groups.map(({ name }) => name).join(', then ')} (${options.join(', ')})`,
    isRefused: 'code' in result,
    maxSliceWork,
    workPerItem: (machine.work - startedAt - byteWork) / ((groups.length + 3) * count),
  }
}

async function storeOf(count: number): Promise<{ replica: Replica; oldRevision: number }> {
  const replica = await Replica.create({}, { cacheBytes: 0 })
  replica.raise()
  const fill = (prefix: string, keys: number, size: number): void => {
    const value = Buffer.alloc(size)
    replica.run({ type: 'putMany', puts: times(keys, (i) => ({ key: bytes(keyOf(prefix, i)), value })) })
  }
  for (const prefix of PREFIXES.slice(0, 3)) fill(prefix, count, 10)
  fill('large/', LARGE_KEYS, LARGE_BYTES)
  const oldRevision = replica.machine.revision
  fill('churn/', count, 11)
  fill('large/', LARGE_KEYS, LARGE_BYTES + 1)
  const then: Step[] = [{ type: 'delete', ...under('gone/'), previous: false }]
  replica.run({ type: 'transaction', conditions: [], then, otherwise: [], maxAnswerBytes: MIB })
  replica.checkpoint()
  return { replica, oldRevision }
}

function setQuotas(replica: Replica, rng: Rng): void {
  const maxKeys = rng.pick([1, 1_000_000])
  for (const prefix of ['', ...PREFIXES, ...times(100, (i) => keyOf('new/', i))]) {
    const quota = { prefix: bytes(prefix), maxKeys, maxBytes: 0, mode: 'log' } as const
    replica.run({ type: 'rights', ...toAccessChange({ action: 'setQuota', quota }) })
  }
}

function addUser(replica: Replica): void {
  const changes: Partial<AccessChange>[] = [
    { action: 'addUser', user: 'root' },
    { action: 'addUser', user: 'app' },
    { action: 'addRole', role: 'app' },
    { action: 'grantRole', user: 'app', role: 'app' },
    {
      action: 'grantPermission',
      role: 'app',
      permission: { from: NO_BYTES, to: NO_BYTES, read: true, write: true },
    },
    { action: 'enable' },
  ]
  for (const change of changes)
    replica.run({
      type: 'rights',
      action: '',
      user: '',
      role: '',
      password: NO_BYTES,
      permission: null,
      ...change,
    })
}

/** @param oldRevision 0 if older revisions cannot be read */
function groupOf(
  rng: Rng,
  count: number,
  number: number,
  oldRevision: number,
): { name: string; steps: Step[] } {
  const prefix = rng.pick(PREFIXES)
  const width = rng.pick(['key', 'prefix', 'rest'] as const)
  const rangeOf = (i: number): KeyRange => {
    const key = bytes(keyOf(prefix, i))
    return width === 'prefix'
      ? under(prefix)
      : { from: key, to: width === 'key' ? keyAfter(key) : under(prefix).to }
  }
  const kind = rng.pick(['puts', 'deletes', 'conditions', 'conditions', 'ranges', 'ranges'] as const)
  const where = `${kind === 'puts' ? 'key' : width} of ${prefix}`
  switch (kind) {
    case 'puts': {
      const increment = count % 2 === 1 && ({ value: bytes('1'), increment: 'int64' } as const)
      const steps = times(count, (i) => ({ ...put(`${keyOf(prefix, i)}/${number}`), ...increment }))
      return { name: `${increment ? 'increments' : 'puts'} by ${where}`, steps }
    }
    case 'deletes':
      return {
        name: `deletes by ${where}`,
        steps: times(count, (i) => ({ type: 'delete', ...rangeOf(i), previous: false })),
      }
    case 'conditions': {
      const test = rng.pick<Omit<Condition, keyof KeyRange>>([
        { subject: 'version', comparison: 'equal', with: 0 },
        { subject: 'version', comparison: 'greater', with: 0 },
        { subject: 'modRevision', comparison: 'less', with: 1_000_000 },
        { subject: 'value', comparison: 'missingOrNotEqual', with: bytes('other') },
        { subject: 'integer', comparison: 'atLeast', with: bytes('0') },
      ])
      const conditions = times(count, (i) => ({ ...rangeOf(i), ...test }))
      const nested: Transaction = { conditions, then: [put(`new/done${number}`)], otherwise: [] }
      return {
        name: `conditions on ${test.subject} (${test.comparison}) by ${where}`,
        steps: [{ type: 'transaction', ...nested }],
      }
    }
    case 'ranges': {
      const options = {
        ...rng.pick([
          { countOnly: true },
          { limit: 1 },
          { limit: 1, keysOnly: true },
          { minModRevision: 2 ** 40 },
        ]),
        ...(rng.chance(0.5) && oldRevision > 0 && { revision: oldRevision }),
      }
      return {
        name: `ranges ${JSON.stringify(options)} by ${where}`,
        steps: times(count, (i) => ({ type: 'range', ...WHOLE_RANGE, ...rangeOf(i), ...options })),
      }
    }
  }
}

function put(key: string): Step {
  return { type: 'put', key: bytes(key), value: bytes('v'), previous: false }
}

function under(prefix: string): KeyRange {
  return { from: bytes(prefix), to: prefixEnd(bytes(prefix)) }
}

function keyOf(prefix: string, i: number): string {
  return prefix + String(i).padStart(5, '0')
}

function times<Item>(count: number, make: (i: number) => Item): Item[] {
  return Array.from({ length: count }, (_, i) => make(i))
}
