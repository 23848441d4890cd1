import { useEffect, useState } from 'preact/hooks'
import type { Bytes, ChangedKey, ChangePeriod } from '../../keys/types.ts'
import { call } from '../calls.ts'
import { continueSearch, rowsOf, startSearch } from './change-windows.ts'

interface ChangedKeys {
  readonly rows: readonly ChangedKey[]
  /** The newest revision that has not been read completely. Undefined at the end. */
  readonly unread: number | undefined
  readonly isRestricted: boolean
  readonly error: Error | undefined
}

/** Reads a period's history backward until it ends, or `limit` keys have been found. A higher limit continues from there. */
export function useChangedKeys(prefix: Bytes, period: ChangePeriod, limit: number): ChangedKeys {
  const [{ search, isRestricted }, setFound] = useState({ search: startSearch(period), isRestricted: false })
  const [error, setError] = useState<Error>()
  const rows = rowsOf(search)
  const { window } = search
  useEffect(() => {
    if (window === undefined || rows.length >= limit) return
    const controller = new AbortController()
    call('changedKeys', { prefix, until: window.until, ...window.next }, controller.signal).then(
      (page) =>
        setFound({ search: continueSearch(search, period.from, page), isRestricted: page.isRestricted }),
      (failure: Error) => setError(controller.signal.aborted ? undefined : failure),
    )
    return () => controller.abort()
  }, [search, limit])
  return { rows, unread: window?.until, isRestricted, error }
}
