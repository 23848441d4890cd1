import { useLayoutEffect, useMemo, useState } from 'preact/hooks'
import type { Session } from '../api.ts'

export interface PageProps {
  readonly params: URLSearchParams
  readonly session: Session
}

/** Returns a page's URL. It is a fragment, which keeps key names out of proxy logs. */
export function href(page: string, params: Readonly<Record<string, string>> = {}): string {
  const query = new URLSearchParams(params).toString().replaceAll('%2F', '/')
  return query === '' ? `#/${page}` : `#/${page}?${query}`
}

/** Returns the page and the parameters in the address bar. */
export function useRoute(): { readonly name: string; readonly params: URLSearchParams } {
  const [hash, setHash] = useState(location.hash)
  useLayoutEffect(() => {
    const onHashChange = (): void => setHash(location.hash)
    addEventListener('hashchange', onHashChange)
    return () => removeEventListener('hashchange', onHashChange)
  }, [])
  return useMemo(() => {
    const [, name = '', query] = /^#\/([^?]*)(.*)$/.exec(hash) ?? []
    return { name, params: new URLSearchParams(query) }
  }, [hash])
}
