import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Bytes, KeyPage, KeyState, Sizes } from '../../keys/types.ts'
import { ErrorNotice } from '../components.tsx'
import { escapeKey } from './bytes.ts'
import { useKeyPage, useLeaseTimes, usePreviews, useSizes } from './live.ts'
import { folderOf, linkTo, type UrlState } from './url-state.ts'
import { Name } from './name.tsx'
import { previewText } from './preview.ts'
import { QuotaBadge, Quotas } from './quotas.tsx'
import { folderSize, totalSize } from './sizes.ts'
import { CopyTree, DeleteTree } from './subtree.tsx'
import { pluralize, timeLeft } from './labels.ts'

/** The maximum number of characters of a key to show in a row. */
const MAX_NAME_LENGTH = 300

/** One page of a folder or of search results. */
export function Tree({
  place,
  writes,
  onDone,
}: {
  place: UrlState
  writes: number
  onDone: (message: string) => void
}) {
  const { prefix, part, from } = place
  const { shown: page, error } = useKeyPage(prefix, part, from, writes)
  const { sizes, note } = useSizes(prefix, writes)
  const [action, setAction] = useState<{ Dialog: typeof CopyTree; prefix: Bytes }>()
  const currentUrl = linkTo({ prefix, part, from })
  // Maps each page to the start of the page before it.
  const previous = useRef(new Map<string, Bytes>()).current
  const goToPage = (from: Bytes): void => location.assign(linkTo({ ...place, from }))
  const forward = (next: Bytes): void => {
    previous.set(linkTo({ prefix, part, from: next }), from)
    goToPage(next)
  }
  return (
    <>
      <div class="keys-bar">
        <Path prefix={prefix} />
        <button class="quiet" onClick={() => location.assign(linkTo({ prefix, since: '1h' }))}>
          Changes
        </button>
        {page && page.total > 0 && prefix !== '' && part === '' && !page.isRestricted && (
          <div class="keys-bar">
            <button class="quiet" onClick={() => setAction({ Dialog: CopyTree, prefix })}>
              Copy all…
            </button>
            {page.mayWrite && (
              <button class="quiet" onClick={() => setAction({ Dialog: DeleteTree, prefix })}>
                Delete all…
              </button>
            )}
          </div>
        )}
      </div>
      <ErrorNotice error={error} />
      {page && <Quotas quotas={page.quotas} />}
      {page && page.rows.length > 0 ? (
        <Rows key={currentUrl} page={page} sizes={sizes} place={place} />
      ) : (
        <p class="keys-empty">
          {page === undefined || page.searched !== undefined
            ? 'Loading…'
            : part === ''
              ? 'No keys here.'
              : 'No matching keys.'}{' '}
          {page?.total === 0 && !page.isRestricted && folderOf(prefix) !== prefix && (
            <a href={linkTo({ prefix, key: prefix, view: 'history' })}>
              Look for a deleted key with this name
            </a>
          )}
        </p>
      )}
      <div class="keys-bar">
        <span class="muted keys-grow" aria-live={part === '' ? 'off' : 'polite'}>
          {page && summary(page, place)}
          {page && part === '' && [sizes && totalSize(sizes), note].map((text) => text && ` · ${text}`)}
        </span>
        {(from !== '' || page?.next !== undefined) && (
          <>
            <button aria-disabled={from === ''} onClick={() => goToPage(previous.get(currentUrl) ?? '')}>
              {from === '' || previous.has(currentUrl) ? 'Previous' : 'First'}
            </button>
            <button aria-disabled={page?.next === undefined} onClick={() => page?.next && forward(page.next)}>
              Next
            </button>
          </>
        )}
      </div>
      {action && (
        <action.Dialog prefix={action.prefix} onDone={onDone} onClose={() => setAction(undefined)} />
      )}
    </>
  )
}

function summary(
  { total, rows, next, searched, isRestricted }: KeyPage & { searched?: number | undefined },
  { part, from }: UrlState,
): string {
  const keys = pluralize(total, 'key') + (isRestricted ? ' that you can read' : '')
  if (searched !== undefined) return `Searched ${searched.toLocaleString('en')} of ${keys}…`
  if (part === '') return keys
  return `${next === undefined ? '' : 'Over '}${pluralize(rows.length, from === '' ? 'result' : 'more result')} in ${keys}`
}

/** Links to the folders above a prefix or, with `since`, to their changes. */
export function Path({ prefix, since = '' }: { prefix: Bytes; since?: string }) {
  const segments = [...prefix.matchAll(/[^/:]*(?::\/|[/:])|[^/:]+/g)]
  return (
    <nav class="keys-path" aria-label="Path">
      <a href={linkTo({ since })}>All keys</a>
      {segments.map(({ 0: segment, index }) => (
        <a href={linkTo({ prefix: prefix.slice(0, index) + segment, since })}>{escapeKey(segment)}</a>
      ))}
    </nav>
  )
}

function Rows({
  page: { rows, quotas },
  sizes,
  place,
}: {
  page: KeyPage
  sizes: Sizes | undefined
  place: UrlState
}) {
  const times = useLeaseTimes(rows.map((row) => ('count' in row ? undefined : row.lease)))
  const previewOf = usePreviews(rows.filter((row): row is KeyState => !('count' in row)))
  const [initialRows] = useState(() => new Set(rows.map((row) => JSON.stringify(row))))
  const list = useRef<HTMLUListElement>(null)
  // Opening a folder removes the link that had focus.
  useLayoutEffect(() => {
    if (document.activeElement === document.body && place.prefix !== '' && place.key === '')
      list.current?.querySelector('a')?.focus({ preventScroll: true })
  }, [])
  const folderLength = folderOf(place.prefix).length
  return (
    <ul class="keys-rows" aria-label="Keys" ref={list} onKeyDown={moveFocus}>
      {rows.map((row) => {
        const isFolder = 'count' in row
        const preview = previewOf(row.key)
        const detail = isFolder ? pluralize(row.count, 'key') : preview && previewText(preview)
        const name = escapeKey(row.key.slice(folderLength) || row.key)
        const quota = isFolder && quotas.find(({ prefix }) => prefix === row.key)
        return (
          <li key={row.key}>
            <a
              href={linkTo(isFolder ? { prefix: row.key } : { ...place, key: row.key })}
              data-folder={isFolder}
              aria-current={!isFolder && row.key === place.key}
            >
              <code class="keys-grow">
                <Name text={name.length > MAX_NAME_LENGTH ? `${name.slice(0, MAX_NAME_LENGTH)}…` : name} />
              </code>
              <span class="keys-figures">
                {quota && <QuotaBadge quota={quota} />}
                {!isFolder && row.lease && <span class="badge warn">{timeLeft(times[row.lease])}</span>}
                <span
                  key={isFolder ? row.count : row.modRevision}
                  class={isFolder ? 'muted' : 'muted keys-preview'}
                  data-changed={!initialRows.has(JSON.stringify(row))}
                >
                  {detail}
                </span>
                {isFolder && (
                  <span class="muted keys-size">{sizes && folderSize(sizes, place.prefix, row.key)}</span>
                )}
              </span>
            </a>
          </li>
        )
      })}
    </ul>
  )
}

function moveFocus(event: KeyboardEvent): void {
  const links = [...(event.currentTarget as Element).querySelectorAll('a')]
  const at = links.indexOf(event.target as HTMLAnchorElement)
  const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: links.length - 1 }[event.key]
  if (to === undefined) return
  event.preventDefault()
  links[to]?.focus()
}
