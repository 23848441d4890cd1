import { isUtf8 } from 'node:buffer'
import { CompactedError } from '../../errors.ts'
import { ANY_USER, rangeOf } from '../../kv/access-control.ts'
import { toError } from '../../wire/error-detail.ts'
import { keyAfter, type KeyRange, prefixEnd, type RangeQuery, WHOLE_RANGE } from '../../wire/range.ts'
import { keyString } from '../../wire/transaction.ts'
import type { KeyEntry } from '../../wire/types.ts'
import type { ConsoleCaller, ConsoleDeps, Methods } from '../method.ts'
import { parseBytes, parseKey, keyValueOf, parseLeaseIds, parseRevision, stateOf } from './fields.ts'
import { ConsoleStore, prefixRange } from './store.ts'
import { type Folder, type KeyState, PAGE_ROWS } from './types.ts'

/** The number of keys that a search reads before yielding to the event loop. */
const SEARCH_BATCH_KEYS = 500

/**
 * A search responds after this many batches. The browser requests the rest, so an abandoned search stops on its own.
 */
const MAX_SEARCH_BATCHES = 100

/**
 * Returns the methods that read keys. They read this node's applied state, which puts no load on the leader and still
 * works without a majority, when an operator needs it most.
 */
export function keyReadMethods({
  router,
  replica,
  clock,
}: ConsoleDeps): Methods<'listKeys' | 'searchKeys' | 'readKey' | 'keyHistory' | 'keyChange' | 'leaseTimes'> {
  const store = new ConsoleStore(router, 'stale')

  function isAllowed({ user }: ConsoleCaller, access: 'read' | 'write', range: KeyRange): boolean {
    return replica.rights.refusalOf(user, { ...ANY_USER, [access]: [range] }) === undefined
  }

  /** The parts of a range that the caller may read. The store rejects a range that extends beyond them. */
  function readable(caller: ConsoleCaller, range: KeyRange): KeyRange[] {
    if (isAllowed(caller, 'read', range)) return [range]
    return replica.rights.permittedKeys(caller.user, 'read')?.within(range) ?? []
  }

  async function count(caller: ConsoleCaller, prefix: Uint8Array): Promise<number> {
    let sum = 0
    for (const range of readable(caller, prefixRange(prefix))) {
      // Query the index directly if possible. Otherwise, an open tab would show up in the metrics as one read per
      // second for each folder.
      const query = { ...WHOLE_RANGE, ...range, countOnly: true }
      const found = replica.machine.isBusy ? undefined : replica.machine.readRange(query, 0, 1024).advance(0)
      if (found !== undefined && 'code' in found) throw toError(found, { write: false })
      sum += (found?.rest ?? (await store.range(caller, query))).count
    }
    return sum
  }

  async function summary(caller: ConsoleCaller, prefix: Uint8Array) {
    const tree = prefixRange(prefix)
    return {
      total: await count(caller, prefix),
      isRestricted: !isAllowed(caller, 'read', tree),
      mayWrite: isAllowed(caller, 'write', tree),
    }
  }

  /** Yields the readable keys under a prefix, starting at `start`, one batch per event loop turn. */
  async function* batches(
    caller: ConsoleCaller,
    prefix: Uint8Array,
    start: Uint8Array,
    query: Partial<RangeQuery>,
  ): AsyncGenerator<KeyEntry[]> {
    let from = start
    for (const range of readable(caller, prefixRange(prefix))) {
      if (Buffer.compare(from, range.from) < 0) from = range.from
      while (range.to === undefined || Buffer.compare(from, range.to) < 0) {
        const { entries, more } = await store.range(caller, { ...query, from, to: range.to, keysOnly: true })
        const last = entries.at(-1)
        if (last === undefined) break
        yield entries
        // A folder may continue in the next range, but is listed only once.
        from = last.version === 0 ? prefixEnd(last.key)! : keyAfter(last.key)
        await new Promise<void>((resolve) => clock.soon(resolve))
        if (!more) break
      }
    }
  }

  /** The changes to a key up to a revision. The oldest retained change may predate the compaction. */
  function changes(caller: ConsoleCaller, key: Uint8Array, until: number, query: Partial<RangeQuery>) {
    const maxModRevision = until && Math.max(until, replica.machine.compactedRevision)
    return store.range(caller, { ...rangeOf(key), ...query, changes: true, maxModRevision })
  }

  return {
    async listKeys(request, caller) {
      const applied = replica.machine.applied.index
      if (request.applied === applied) return { applied }
      const prefix = parseBytes(request, 'prefix')
      const query = { limit: PAGE_ROWS + 1, delimiter: Buffer.from('/'), foldAfter: prefix.length }
      const entries: KeyEntry[] = []
      for await (const batch of batches(caller, prefix, parseBytes(request, 'from'), query))
        if (entries.push(...batch) > PAGE_ROWS) break
      const rows: (KeyState | Folder)[] = []
      for (const entry of entries.slice(0, PAGE_ROWS))
        rows.push(
          entry.version > 0
            ? stateOf(entry)
            : { key: keyString(entry.key), count: await count(caller, entry.key) },
        )
      const next = entries[PAGE_ROWS]
      return {
        applied,
        page: { rows, next: next && keyString(next.key), ...(await summary(caller, prefix)) },
      }
    },

    async searchKeys(request, caller) {
      const prefix = parseBytes(request, 'prefix')
      const matches = matcher(parseKey(request, 'part'))
      const found = { rows: [] as KeyState[], searched: 0, ...(await summary(caller, prefix)) }
      let batchCount = 0
      for await (const batch of batches(caller, prefix, parseBytes(request, 'from'), {
        limit: SEARCH_BATCH_KEYS,
      })) {
        const shouldStop = ++batchCount > MAX_SEARCH_BATCHES || caller.signal.aborted
        for (const entry of batch) {
          const isMatch = matches(entry.key)
          if (shouldStop || (isMatch && found.rows.length === PAGE_ROWS))
            return { ...found, next: keyString(entry.key) }
          if (isMatch) found.rows.push(stateOf(entry))
          found.searched++
        }
      }
      return found
    },

    async readKey(request, caller) {
      const range = rangeOf(parseKey(request, 'key'))
      const minModRevision = parseRevision(request, 'seen') + 1
      const { entries, count } = await store.range(caller, { ...range, minModRevision, total: true })
      const entry = count === 0 ? undefined : (keyValueOf(entries[0]) ?? 'unchanged')
      return { entry, mayWrite: isAllowed(caller, 'write', range) }
    },

    async keyHistory(request, caller) {
      const query = { limit: PAGE_ROWS, keysOnly: true }
      const { entries, more } = await changes(
        caller,
        parseKey(request, 'key'),
        parseRevision(request, 'until'),
        query,
      )
      return { changes: entries.map(stateOf), more, compactedRevision: replica.machine.compactedRevision }
    },

    async keyChange(request, caller) {
      const key = parseKey(request, 'key')
      const revision = parseRevision(request, 'revision', 1)
      // Read separately, because two large values may not fit in one response.
      const at = async (until: number) => (await changes(caller, key, until, { limit: 1 })).entries[0]
      const after = await at(revision)
      if (after?.modRevision !== revision)
        throw new CompactedError(
          `no change to this key found at revision ${revision}: it may have been compacted`,
        )
      const before = await at(revision - 1)
      return {
        after: keyValueOf(after),
        before: before && before.modRevision < revision ? keyValueOf(before) : undefined,
      }
    },

    async leaseTimes(request, caller) {
      const leases = parseLeaseIds(request)
      const { rest } = await store.read(caller, { leases: { leases, renew: false, keys: false } })
      return Object.fromEntries(leases.map((id, at) => [String(id), rest?.leases?.[at]?.leftMs ?? 0]))
    },
  }
}

/** Matches text case-insensitively, and binary data exactly. */
function matcher(part: Buffer): (key: Uint8Array) => boolean {
  if (!isUtf8(part)) return (key) => Buffer.from(key).includes(part)
  const text = part.toString().toLowerCase()
  const utf8 = new TextDecoder('utf-8', { ignoreBOM: true })
  return (key) => utf8.decode(key).toLowerCase().includes(text)
}
