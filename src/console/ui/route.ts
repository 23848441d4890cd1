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

/**
 * Returns the URL of the current page on another node. It names the cluster, because behind a tunnel, an advertised
 * address may lead to a different one.
 */
export function hrefOnNode(address: string, { clusterIdentity }: Session): string {
  return `${location.protocol}//${address}/console?cluster=${clusterIdentity}${location.hash}`
}

/** True if this page was opened through `hrefOnNode`, by the console of a different cluster. */
export function isOtherCluster({ clusterIdentity }: Session): boolean {
  const expected = new URLSearchParams(location.search).get('cluster')
  return Boolean(expected && clusterIdentity) && expected !== clusterIdentity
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
