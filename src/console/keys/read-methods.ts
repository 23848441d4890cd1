import { isUtf8 } from 'node:buffer'
import { nextTurn } from '../../common/clock.ts'
import { CompactedError } from '../../common/errors.ts'
import { rangeOf } from '../../kv/access/permissions.ts'
import { readUsage } from '../../api/balsa/inspection.ts'
import { visibleLimits } from '../../api/balsa/limit-methods.ts'
import { toError } from '../../wire/errors/error-detail.ts'
import { usageRatio } from '../../wire/access/limits.ts'
import { keyAfter, type KeyRange, prefixEnd, type RangeQuery, WHOLE_RANGE } from '../../wire/keys/range.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { MAX_USAGE_ROWS, usageReport } from '../../wire/admin/usage.ts'
import type { ConsoleCaller, ConsoleDeps, Methods } from '../method.ts'
import {
  parseBytes,
  parseKey,
  parseKeys,
  previewOf,
  keyValueOf,
  parseLeaseIds,
  parseResume,
  parseRevision,
  sizesOf,
  stateOf,
} from './fields.ts'
import { readableKeys, TURN_BYTES } from './readable.ts'
import { ConsoleStore, prefixRange } from './store.ts'
import { timesOf } from './times.ts'
import { type Folder, type KeyState, PAGE_ROWS, type Preview, type QuotaState } from './types.ts'

const [SLASH, COLON] = [0x2f, 0x3a]

/**
 * A search responds after this many batches. The browser requests the rest, so an abandoned search stops on its own.
 */
const MAX_SEARCH_BATCHES = 100

/** A value can only be read whole, so a call for previews ends after this many bytes of values. */
const MAX_PREVIEWED_BYTES = 2 * 1024 * 1024

/**
 * Returns the methods that read keys. They read this node's applied state, which puts no load on the leader and still
 * works without a majority, when an operator needs it most. Only sizes and lease times need a leader.
 */
export function keyReadMethods(
  deps: ConsoleDeps,
): Methods<
  | 'listKeys'
  | 'searchKeys'
  | 'measureKeys'
  | 'previewKeys'
  | 'readKey'
  | 'keyHistory'
  | 'keyChange'
  | 'leaseTimes'
> {
  const { router, replica, config, clock } = deps
  const store = new ConsoleStore(router, 'stale')
  const { isAllowed, readable, batches } = readableKeys(deps, store)

  /**
   * Reads keys, by default without values, from a range that the caller may read. Queries the index directly if possible.
   * Otherwise, an open tab would show up in the metrics as one read per second for each folder.
   */
  async function readIndex(caller: ConsoleCaller, fields: KeyRange & Partial<RangeQuery>) {
    const query = { ...WHOLE_RANGE, keysOnly: true, ...fields }
    const { machine } = replica
    const found = machine.isBusy ? undefined : machine.readRange(query, 0, config.maxRequestBytes).advance(0)
    if (found === undefined) return store.range(caller, query)
    if ('code' in found) throw toError(found, { write: false })
    return { entries: [...found.entries] as KeyEntry[], ...found.rest }
  }

  async function count(caller: ConsoleCaller, prefix: Uint8Array): Promise<number> {
    let sum = 0
    for (const range of readable(caller, prefixRange(prefix)))
      sum += (await readIndex(caller, { ...range, countOnly: true })).count
    return sum
  }

  async function summary(caller: ConsoleCaller, prefix: Uint8Array) {
    const tree = prefixRange(prefix)
    return {
      total: await count(caller, prefix),
      isRestricted: !isAllowed(caller, 'read', tree),
      mayWrite: isAllowed(caller, 'write', tree),
      quotas: quotasOf(caller, keyString(prefix)),
    }
  }

  function quotasOf({ user }: ConsoleCaller, folder: string): QuotaState[] {
    return visibleLimits(replica.machine, user)
      .quotas.map((usage) => {
        const {
          quota: { prefix, maxBytes, maxKeys, mode },
          bytes,
          keys,
        } = usage
        const isEnforced = mode === 'enforce'
        return {
          prefix: keyString(prefix),
          bytes,
          maxBytes,
          keys,
          maxKeys,
          ratio: usageRatio(usage),
          isEnforced,
        }
      })
      .filter(({ prefix }) => prefix.startsWith(folder) || folder.startsWith(prefix))
      .sort((a, b) => b.ratio - a.ratio)
  }

  /** Yields the readable keys and folders directly under a prefix, starting at `start`. */
  async function* children(
    caller: ConsoleCaller,
    prefix: Uint8Array,
    start: Uint8Array,
  ): AsyncGenerator<KeyState | Folder> {
    let from = start
    for (const range of readable(caller, prefixRange(prefix))) {
      if (Buffer.compare(from, range.from) < 0) from = range.from
      while (range.to === undefined || Buffer.compare(from, range.to) < 0) {
        const [entry] = (await readIndex(caller, { from, to: range.to, limit: 1 })).entries
        if (entry === undefined) break
        const folder = await folderOf(caller, entry.key, prefix.length)
        yield folder ?? stateOf(entry)
        // A folder may continue in the next range, but is listed only once.
        from = folder ? prefixEnd(Buffer.from(folder.key, 'latin1'))! : keyAfter(entry.key)
      }
    }
  }

  /**
   * The outermost folder of a key after its first `skip` bytes. A colon ends a folder only if that groups more keys
   * than the next slash would, so that a lone address or timestamp stays in one piece.
   */
  async function folderOf(caller: ConsoleCaller, key: Uint8Array, skip: number): Promise<Folder | undefined> {
    const endingAt = async (at: number): Promise<Folder> => {
      const prefix = key.subarray(0, at + 1)
      return { key: keyString(prefix), count: await count(caller, prefix) }
    }
    const [slash, colon] = [key.indexOf(SLASH, skip), key.indexOf(COLON, skip)]
    const bySlash = slash < 0 ? undefined : await endingAt(slash)
    const byColon = colon < 0 || (bySlash && slash < colon) ? undefined : await endingAt(colon)
    return byColon && byColon.count > (bySlash?.count ?? 1) ? byColon : bySlash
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
      const rows: (KeyState | Folder)[] = []
      for await (const row of children(caller, prefix, parseBytes(request, 'from')))
        if (rows.push(row) > PAGE_ROWS) break
      const page = { rows: rows.slice(0, PAGE_ROWS), next: rows[PAGE_ROWS]?.key }
      return { applied, page: { ...page, ...(await summary(caller, prefix)) } }
    },

    async searchKeys(request, caller) {
      const prefix = parseBytes(request, 'prefix')
      const matches = matcher(parseKey(request, 'part'))
      const found = { rows: [] as KeyState[], searched: 0, ...(await summary(caller, prefix)) }
      let batchCount = 0
      for await (const batch of batches(caller, prefix, parseBytes(request, 'from'))) {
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

    async measureKeys(request, caller) {
      const applied = replica.machine.applied.index
      if (request.applied === applied) return { applied }
      const [prefix, resume] = [parseBytes(request, 'prefix'), parseResume(request)]
      const query = { prefix, resume, separators: [], children: MAX_USAGE_ROWS, largest: 0 }
      const report = await readUsage(router, query, caller)
      if (report.cursor === undefined) return { applied, sizes: sizesOf(report) }
      return { applied, resume: Buffer.from(usageReport.encode(report)).toString('base64') }
    },

    async previewKeys(request, caller) {
      const previews: (Preview | null)[] = []
      let bytes = 0
      for (const key of parseKeys(request)) {
        const query = { ...rangeOf(key), keysOnly: false }
        const [entry] = isAllowed(caller, 'read', query) ? (await readIndex(caller, query)).entries : []
        previews.push(entry ? previewOf(entry.value) : null)
        bytes += entry?.value.length ?? 0
        if (bytes >= MAX_PREVIEWED_BYTES) break
        if (bytes >= TURN_BYTES) await nextTurn(clock)
      }
      return previews
    },

    async readKey(request, caller) {
      const range = rangeOf(parseKey(request, 'key'))
      const minModRevision = parseRevision(request, 'seen') + 1
      const { entries, count } = await store.range(caller, { ...range, minModRevision, total: true })
      const entry = count === 0 ? undefined : (keyValueOf(entries[0]) ?? 'unchanged')
      const times =
        entries[0] && timesOf(replica.machine, [entries[0].createRevision, entries[0].modRevision])
      return { entry, times, mayWrite: isAllowed(caller, 'write', range) }
    },

    async keyHistory(request, caller) {
      const query = { limit: PAGE_ROWS, keysOnly: true }
      const { entries, more } = await changes(
        caller,
        parseKey(request, 'key'),
        parseRevision(request, 'until'),
        query,
      )
      const { machine } = replica
      const revisions = entries.map(({ modRevision }) => modRevision)
      return {
        changes: entries.map(stateOf),
        times: timesOf(machine, revisions),
        more,
        compactedRevision: machine.compactedRevision,
      }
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
