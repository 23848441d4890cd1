import { unescape } from 'node:querystring'
import { InvalidArgumentError } from '../../../common/errors.ts'

/** Kept small, because parsing a page blocks the leader's event loop. */
const PAGE_KEYS = 250

/**
 * Empty pages are valid, for example in a bucket with many delete markers. This many in a row are treated as a loop.
 */
const MAX_PAGES_WITHOUT_PROGRESS = 1000

/** A `ListBucketResult` from either version of ListObjects. */
export interface Page {
  readonly IsTruncated: unknown
  readonly NextContinuationToken: unknown
  readonly NextMarker: unknown
  readonly Contents: readonly { readonly Key?: unknown; readonly Size?: unknown }[]
  readonly CommonPrefixes: readonly { readonly Prefix?: unknown }[]
}

/** Everything directly under a prefix, by full key. */
export interface Listing {
  /** The size of each object, in bytes. */
  readonly objects: ReadonlyMap<string, number>
  readonly prefixes: ReadonlySet<string>
}

/**
 * Reads all pages of a listing. Throws InvalidArgumentError unless the store confirms that the listing is complete:
 * given a partial listing, a restore would mistake an old state for the newest.
 *
 * @param location the archive location, for messages
 */
export async function listAll(
  location: string,
  prefix: string,
  fetchPage: (query: Record<string, string>) => Promise<Partial<Page>>,
): Promise<Listing> {
  const fail = (reason: string): never => {
    throw new InvalidArgumentError(
      `The listing of ${location} may be incomplete: ${reason}. Check AWS_ENDPOINT_URL, and that the store is S3-compatible.`,
    )
  }
  const keyOf = (text: unknown) =>
    decodeKey(text, prefix) ?? fail('it contains a key outside the requested path')
  const query = { 'encoding-type': 'url', 'max-keys': String(PAGE_KEYS), delimiter: '/', prefix }
  const objects = new Map<string, number>()
  const prefixes = new Set<string>()
  const usedCursors = new Set<string>()
  let cursor: Record<string, string> = { 'list-type': '2' }
  for (let stalled = 0; ;) {
    const page = await fetchPage({ ...query, ...cursor })
    const countBefore = objects.size + prefixes.size
    const keys: string[] = []
    for (const { Key, Size } of page.Contents ?? []) {
      if (!/^\s*\d+\s*$/.test(String(Size))) fail('an object has no size')
      keys.push(keyOf(Key))
      objects.set(keys.at(-1)!, Number(Size))
    }
    for (const { Prefix } of page.CommonPrefixes ?? []) {
      keys.push(keyOf(Prefix))
      prefixes.add(keys.at(-1)!)
    }

    const isTruncated = String(page.IsTruncated).trim().toLowerCase()
    const token = page.NextContinuationToken
    const hasToken = typeof token === 'string' && token.trim() !== ''
    stalled = objects.size + prefixes.size > countBefore ? 0 : stalled + 1
    // A "last" page with a new continuation token is contradictory, so fetch the next page to be sure.
    const mayContinue = hasToken && token !== cursor['continuation-token'] && stalled === 0
    if (isTruncated === 'false' && !mayContinue) return { objects, prefixes }
    if (hasToken) {
      cursor = { 'list-type': '2', 'continuation-token': token }
    } else {
      if (isTruncated !== 'true') fail('a page is incomplete or does not indicate whether it is the last')
      // Stores that support only ListObjects V1 ignore `list-type`. They resume after a key, and may omit NextMarker.
      const marker = decodeKey(page.NextMarker, prefix) ?? keys.sort(compareBytes).at(-1)
      cursor = { marker: marker ?? fail('it is truncated, with no token or marker to continue from') }
    }

    const id = JSON.stringify(cursor)
    if (usedCursors.has(id) || stalled >= MAX_PAGES_WITHOUT_PROGRESS) fail('pagination does not advance')
    usedCursors.add(id)
  }
}

/**
 * Stores differ in whether and how they honor `encoding-type`. A correctly decoded key starts with the prefix; a
 * marker that does not would skip the rest of the listing.
 */
function decodeKey(text: unknown, prefix: string): string | undefined {
  if (typeof text !== 'string' || text === '') return undefined
  return [unescape(text.replaceAll('+', ' ')), unescape(text), text].find((key) => key.startsWith(prefix))
}

function compareBytes(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b))
}
