import { BalsaError, InvalidArgumentError } from '../../common/errors.ts'
import { rangeOf } from '../../kv/access/permissions.ts'
import { MAX_COMPARED_KEYS } from '../../kv/transactions.ts'
import { keyAfter } from '../../wire/keys/range.ts'
import { keyString, stepResultsOf } from '../../wire/keys/transaction.ts'
import type { Condition, KeyEntry, Put, Step } from '../../wire/types.ts'
import type { ConsoleCaller, ConsoleDeps, Methods } from '../method.ts'
import { parseBytes, parseKey, keyValueOf, parseRevision, parseTtl, parseValue } from './fields.ts'
import { ConsoleStore, prefixRange } from './store.ts'
import type { WriteResult } from './types.ts'

/** The maximum number of keys that a copy writes per batch. */
const COPY_BATCH_KEYS = 2500

/** The size of a put in a request or response, in bytes, excluding its key and value. */
const PUT_OVERHEAD = 48

/** Returns the methods that modify keys. Each applies only if the keys have not changed since the user saw them. */
export function keyWriteMethods({
  router,
  config,
}: ConsoleDeps): Methods<'saveKey' | 'deleteKey' | 'countTree' | 'deleteTree' | 'copyTree'> {
  const store = new ConsoleStore(router, 'linearizable')

  function transact(caller: ConsoleCaller, conditions: Condition[], then: Step[]) {
    return store.write(caller, {
      type: 'transaction',
      maxAnswerBytes: config.maxRequestBytes,
      conditions,
      then,
      otherwise: [],
    })
  }

  async function ifUnchanged(
    caller: ConsoleCaller,
    key: Uint8Array,
    seen: number,
    step: Step,
  ): Promise<WriteResult> {
    const range = rangeOf(key)
    const isUnchanged: Condition = { ...range, subject: 'modRevision', comparison: 'equal', with: seen }
    const { succeeded, revision } = await transact(caller, [isUnchanged], [step])
    if (succeeded) return { succeeded, revision }
    return { succeeded, revision, current: keyValueOf((await store.range(caller, range)).entries[0]) }
  }

  async function liveLeases(caller: ConsoleCaller, entries: readonly KeyEntry[]): Promise<Set<bigint>> {
    const leases = [...new Set(entries.map(({ lease }) => lease))].filter((id) => id !== 0n)
    if (leases.length === 0) return new Set()
    const { rest } = await store.read(caller, { leases: { leases, renew: false, keys: false } })
    return new Set(leases.filter((_, i) => rest?.leases?.[i]?.ttlMs))
  }

  /** Writes sorted entries to an empty range, and returns their number. Omits those whose lease is kept but has ended. */
  async function create(
    caller: ConsoleCaller,
    entries: readonly KeyEntry[],
    keepTtl: boolean,
  ): Promise<number> {
    const target = { from: entries[0]!.key, to: keyAfter(entries.at(-1)!.key) }
    const live = keepTtl ? await liveLeases(caller, entries) : undefined
    const puts = entries
      .filter(({ lease }) => lease === 0n || live === undefined || live.has(lease))
      .map(({ key, value, lease }): Put => ({ key, value, ...(keepTtl && lease !== 0n && { lease }) }))
    try {
      const { succeeded } = await transact(
        caller,
        [{ ...target, subject: 'version', comparison: 'equal', with: 0 }],
        puts.map((put) => ({ type: 'put', ...put, previous: false })),
      )
      if (succeeded) return puts.length
    } catch (error) {
      // Each retry has at least one lease fewer.
      if (error instanceof BalsaError && error.reason === 'LEASE_NOT_FOUND')
        return create(caller, entries, keepTtl)
      throw error
    }
    throw prefixInUseError()
  }

  return {
    async saveKey(request, caller) {
      const [key, newValue, seen] = [
        parseKey(request, 'key'),
        parseValue(request),
        parseRevision(request, 'seen'),
      ]
      const ttlMs = parseTtl(request)
      if (ttlMs !== undefined)
        return ifUnchanged(caller, key, seen, { type: 'put', key, value: newValue, previous: false, ttlMs })
      // Writing without the lease would make the key permanent. If the lease changes in the meantime, so does the
      // revision.
      const { entries } = await store.range(caller, { ...rangeOf(key), keysOnly: true })
      const { succeeded, revision, current } = await store.write(caller, {
        type: 'cas',
        key,
        newValue,
        expected: seen === 0 ? { type: 'absent' } : { type: 'modRevision', modRevision: seen },
        lease: entries[0]?.modRevision === seen ? entries[0].lease : undefined,
      })
      return { succeeded, revision, current: keyValueOf(current && { ...current, key }) }
    },

    async deleteKey(request, caller) {
      const key = parseKey(request, 'key')
      const step: Step = { type: 'delete', ...rangeOf(key), previous: false }
      return ifUnchanged(caller, key, parseRevision(request, 'seen', 1), step)
    },

    async countTree(request, caller) {
      const { count, revision } = await store.range(caller, {
        ...prefixRange(parseKey(request, 'prefix')),
        countOnly: true,
      })
      return { count, revision }
    },

    async deleteTree(request, caller) {
      const tree = prefixRange(parseKey(request, 'prefix'))
      const later = parseRevision(request, 'revision') + 1
      const added = await store.range(caller, {
        ...tree,
        minCreateRevision: later,
        limit: 1,
        keysOnly: true,
        total: true,
      })
      if (added.entries.length > 0) return { succeeded: false, deleted: 0 }
      // A transaction can compare only a limited number of keys. For a larger tree, the check above has to suffice.
      const noneAdded: Condition = { ...tree, subject: 'createRevision', comparison: 'less', with: later }
      const conditions = added.count < MAX_COMPARED_KEYS ? [noneAdded] : []
      const { succeeded, results } = await transact(caller, conditions, [
        { type: 'delete', ...tree, previous: false },
      ])
      const [result] = stepResultsOf(results)
      return { succeeded, deleted: result?.type === 'delete' ? result.deleted : 0 }
    },

    async copyTree(request, caller) {
      const [prefix, to, from] = [
        parseKey(request, 'prefix'),
        parseKey(request, 'to'),
        parseBytes(request, 'from'),
      ]
      const revision = parseRevision(request, 'revision', 1)
      const { keepTtl = false } = request
      if (typeof keepTtl !== 'boolean') throw new InvalidArgumentError('"keepTtl" must be true or false')
      const isInTree = (key: Buffer): boolean => key.subarray(0, prefix.length).equals(prefix)
      if (isInTree(to)) throw new InvalidArgumentError('the new prefix must not start with the old prefix')
      if (from.length === 0) {
        const { count } = await store.range(caller, { ...prefixRange(to), countOnly: true })
        if (count > 0) throw prefixInUseError()
      } else if (!isInTree(from)) throw new InvalidArgumentError('"from" must start with the prefix')

      const rest = { ...prefixRange(prefix), ...(from.length > 0 && { from }), limit: COPY_BATCH_KEYS }
      const { entries, more } = await store.range(caller, rest, revision)
      const puts: KeyEntry[] = []
      let remainingBytes = config.maxRequestBytes / 2
      for (const entry of entries) {
        const { key, value } = entry
        remainingBytes -= to.length + key.length + value.length + PUT_OVERHEAD
        if (remainingBytes < 0 && puts.length > 0) break
        puts.push({ ...entry, key: Buffer.concat([to, key.subarray(prefix.length)]) })
      }
      if (puts.length === 0) return { copied: 0 }

      const copied = await create(caller, puts, keepTtl)
      const madePermanent = keepTtl ? 0 : puts.filter(({ lease }) => lease !== 0n).length
      const isLast = !more && puts.length === entries.length
      return {
        copied,
        ...(madePermanent > 0 && { madePermanent }),
        next: isLast ? undefined : keyString(keyAfter(entries[puts.length - 1]!.key)),
      }
    },
  }
}

function prefixInUseError(): InvalidArgumentError {
  return new InvalidArgumentError(
    'keys with the new prefix already exist: choose another prefix, or merge them with `balsa copy`',
  )
}
