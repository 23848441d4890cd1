import { useEffect, useRef, useState } from 'preact/hooks'
import type { ResponseOf } from '../../api.ts'
import {
  type Bytes,
  type KeyPage,
  type KeyState,
  type KeyValue,
  PAGE_ROWS,
  type Preview,
  type Sizes,
  type Times,
} from '../../keys/types.ts'
import { call, nextPoll, pause } from '../calls.ts'
import { localTime } from './when.tsx'

// Polling that `useCall` cannot handle, because each request depends on the previous response.

/** How often keys are refreshed. */
export const POLL_MS = 1000

/**
 * A search waits this many times its own duration before repeating, so an open tab keeps a node busy at most 0.2% of
 * the time.
 */
const SEARCH_BACKOFF_FACTOR = 500

/** Sizes take a scan of all keys with the prefix. Repeating it covers at most this many keys per second, on average. */
const MEASURED_KEYS_PER_SECOND = 10_000
const MIN_MEASURE_INTERVAL_MS = 5000

/** The number of folders whose sizes are kept, so that going back up does not scan again. */
const MAX_CACHED_MEASUREMENTS = 32

interface Live<Shown> {
  readonly shown?: Shown | undefined
  readonly error?: Error | undefined
}

/** Reads once and passes the result to `show`. May resolve to an extra delay before the next poll, in milliseconds. */
type Poll<Shown> = (
  show: (shown: Shown) => void,
  signal: AbortSignal,
  last: Shown | undefined,
) => Promise<number | void>

/**
 * Polls as long as `subject` is unchanged, and immediately whenever the user's `writes` count changes.
 *
 * @param retryMs an extra delay after a failure
 */
function useLive<Shown>(
  subject: unknown[],
  writes: number,
  poll: Poll<Shown> | undefined,
  retryMs = 0,
): Live<Shown> {
  const id = JSON.stringify(subject)
  const [state, setState] = useState<Live<Shown> & { id: string }>({ id })
  const live: Live<Shown> = state.id === id ? state : {}
  useEffect(() => {
    const controller = new AbortController()
    let last = live.shown
    const show = (shown: Shown | undefined, error?: Error): void => {
      last = shown
      if (!controller.signal.aborted) setState({ id, shown, error })
    }
    const run = async (): Promise<void> => {
      while (poll !== undefined && !controller.signal.aborted) {
        const delayMs = await poll(show, controller.signal, last).catch((error: Error) => {
          show(last, error)
          return retryMs
        })
        await pause(delayMs ?? 0)
        await nextPoll(POLL_MS)
      }
    }
    void run()
    return () => controller.abort()
  }, [id, writes])
  return live
}

/**
 * Polls a page of the tree or, if `part` is given, of the keys that contain it. `searched` is set until the search
 * finishes.
 */
export function useKeyPage(prefix: Bytes, part: Bytes, from: Bytes, writes: number) {
  return useLive<KeyPage & { searched?: number | undefined; applied?: number }>(
    [prefix, part, from],
    writes,
    async (show, signal, last) => {
      if (part === '') {
        const { page = last!, applied } = await call(
          'listKeys',
          { prefix, from, applied: last?.applied },
          signal,
        )
        show({ ...page, applied })
        return
      }
      const startedAt = performance.now()
      let rows: KeyPage['rows'] = []
      for (let next = from, searched = 0; ;) {
        const found: ResponseOf<'searchKeys'> = await call('searchKeys', { prefix, part, from: next }, signal)
        rows = [...rows, ...found.rows]
        searched += found.searched
        if (found.next === undefined || rows.length > PAGE_ROWS) {
          show({ ...found, rows: rows.slice(0, PAGE_ROWS), next: rows[PAGE_ROWS]?.key, searched: undefined })
          return SEARCH_BACKOFF_FACTOR * (performance.now() - startedAt)
        }
        if (last === undefined) show({ ...found, rows, next: undefined, searched })
        next = found.next
      }
    },
  )
}

/** Fetches the start of each key's value, and again only when the key has changed. */
export function usePreviews(rows: readonly KeyState[]): (key: Bytes) => Preview | undefined {
  const cache = useRef(new Map<Bytes, { revision: number; preview: Preview | null }>()).current
  const revisionOf = ({ key }: KeyState): number => cache.get(key)?.revision ?? 0
  useLive<undefined>([rows], 0, async (show) => {
    for (const key of cache.keys()) if (!rows.some((row) => row.key === key)) cache.delete(key)
    // Oldest first, so that large values that keep changing do not starve the others.
    const outdated = rows
      .filter((row) => revisionOf(row) !== row.modRevision)
      .sort((a, b) => revisionOf(a) - revisionOf(b))
    if (outdated.length === 0) return
    // Never aborted: on a slow network, the rows may change faster than responses arrive.
    const previews = await call('previewKeys', { keys: outdated.map(({ key }) => key) })
    for (const [at, preview] of previews.entries())
      cache.set(outdated[at]!.key, { revision: outdated[at]!.modRevision, preview })
    show(undefined)
  })
  return (key) => cache.get(key)?.preview ?? undefined
}

interface Measurement {
  readonly sizes: Sizes
  readonly applied: number
  readonly writes: number
  /** In milliseconds since the Unix epoch. */
  readonly startedAt: number
}

/** Measures the keys with a prefix, the less often the more there are. The note says if sizes are missing or old. */
export function useSizes(prefix: Bytes, writes: number): { sizes: Sizes | undefined; note: string } {
  const cache = useRef(new Map<Bytes, Measurement>()).current
  const { shown = cache.get(prefix), error } = useLive<Measurement>(
    [prefix],
    writes,
    async (show, signal) => {
      const last = cache.get(prefix)
      if (last !== undefined && !isDue(last, writes)) return show(last)
      const startedAt = Date.now()
      let step = await call('measureKeys', { prefix, applied: last?.applied }, signal)
      const { applied } = step
      while (step.resume !== undefined)
        step = await call('measureKeys', { prefix, resume: step.resume }, signal)
      const measurement = { sizes: step.sizes ?? last!.sizes, applied, writes, startedAt }
      cache.delete(prefix)
      cache.set(prefix, measurement)
      if (cache.size > MAX_CACHED_MEASUREMENTS) cache.delete(cache.keys().next().value!)
      show(measurement)
    },
    MIN_MEASURE_INTERVAL_MS,
  )
  if (shown === undefined)
    return { sizes: undefined, note: error ? `no sizes: ${error.message}` : 'measuring…' }
  const isOld = error !== undefined || Date.now() - shown.startedAt > 2 * MIN_MEASURE_INTERVAL_MS
  return {
    sizes: shown.sizes,
    note: isOld ? `sizes as of ${localTime(shown.startedAt)}` : '',
  }
}

/** In a small folder, the user's own writes show immediately. */
function isDue({ startedAt, sizes, writes }: Measurement, currentWrites: number): boolean {
  const intervalMs = (1000 * sizes.scanned) / MEASURED_KEYS_PER_SECOND
  if (writes !== currentWrites && intervalMs <= MIN_MEASURE_INTERVAL_MS) return true
  return Date.now() - startedAt >= Math.max(MIN_MEASURE_INTERVAL_MS, intervalMs)
}

/** Polls a key. Its value is sent only when it has changed. */
export function useKey(key: Bytes, writes: number) {
  return useLive<{ entry: KeyValue | undefined; times: Times; mayWrite: boolean }>(
    [key],
    writes,
    async (show, signal, last) => {
      const {
        entry,
        times = last?.times ?? {},
        mayWrite,
      } = await call('readKey', { key, seen: last?.entry?.modRevision ?? 0 }, signal)
      show({ entry: entry === 'unchanged' ? last?.entry : entry, times, mayWrite })
    },
  )
}

/**
 * Polls the remaining time of leases, in milliseconds. Only the leader knows it, so the result is empty while the
 * leader is unreachable.
 */
export function useLeaseTimes(ids: readonly (string | undefined)[]): Record<string, number> {
  const leases = [...new Set(ids)].filter((id) => id !== undefined)
  const poll: Poll<Record<string, number>> = async (show, signal) => {
    show(await call('leaseTimes', { leases }, signal))
  }
  const { shown = {}, error } = useLive(leases, 0, leases.length > 0 ? poll : undefined)
  return error ? {} : shown
}
