import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Bytes, KeyValue } from '../../keys/types.ts'
import { ErrorNotice } from '../components.tsx'
import { escapeKey } from './bytes.ts'
import { DeleteKey } from './delete-key.tsx'
import { Editor } from './editor.tsx'
import { History } from './history.tsx'
import { useKey, useLeaseTimes } from './live.ts'
import { Name } from './name.tsx'
import { linkTo, type UrlState } from './url-state.ts'
import { Value } from './value.tsx'
import { timeLeft } from './labels.ts'
import { When } from './when.tsx'

/** A key's current value or its history. Every change goes through a dialog. */
export function KeyView({
  place,
  writes,
  onDone,
}: {
  place: UrlState
  writes: number
  onDone: (message: string) => void
}) {
  const { shown, error } = useKey(place.key, writes)
  const entry = shown?.entry
  const value = useMemo(() => atob(entry?.base64 ?? ''), [entry])
  const times = useLeaseTimes([entry?.lease])
  const [editing, setEditing] = useState<{
    title: string
    value: Bytes
    seen: KeyValue | undefined
    hadLease?: boolean
  }>()
  const [deleting, setDeleting] = useState<KeyValue>()
  const heading = useRef<HTMLHeadingElement>(null)
  // Saves keyboard users from tabbing through the rest of the list.
  useLayoutEffect(() => heading.current?.focus(), [])
  const name = escapeKey(place.key)
  const isHistory = place.view === 'history'
  const restore = ({ modRevision, base64, lease }: KeyValue): void =>
    setEditing({
      title: `Restore the value from revision ${modRevision}`,
      value: atob(base64),
      seen: entry,
      hadLease: lease !== undefined,
    })
  return (
    <section class="card keys-key" aria-label="Key">
      <div class="keys-bar">
        <h2 class="keys-grow" ref={heading} tabIndex={-1}>
          <Name text={name} />
        </h2>
        {entry && shown.mayWrite && (
          <>
            <button onClick={() => setEditing({ title: 'Edit', value, seen: entry })}>Edit</button>
            <button onClick={() => setDeleting(entry)}>Delete…</button>
          </>
        )}
        {shown?.mayWrite === false && <span class="badge">read-only</span>}
        <a href={linkTo({ ...place, key: '', view: '' })}>Close</a>
      </div>
      <ErrorNotice error={error} />
      {entry && (
        <p class="muted">
          Version {entry.version} · changed <When time={shown.times[entry.modRevision]} /> (rev{' '}
          {entry.modRevision}) · created <When time={shown.times[entry.createRevision]} /> (rev{' '}
          {entry.createRevision})
          {entry.lease && (
            <>
              {' '}
              · lease {entry.lease} <span class="badge warn">{timeLeft(times[entry.lease])}</span>
            </>
          )}
        </p>
      )}
      <nav class="keys-tabs" aria-label="Key views">
        <a href={linkTo({ ...place, view: '' })} aria-current={!isHistory}>
          Value
        </a>
        <a href={linkTo({ ...place, view: 'history' })} aria-current={isHistory}>
          History
        </a>
      </nav>
      {shown &&
        (isHistory ? (
          <History
            name={place.key}
            current={entry?.modRevision}
            onRestore={shown.mayWrite ? restore : undefined}
          />
        ) : entry ? (
          <Value value={value} fileName={name} />
        ) : (
          <p class="keys-empty">Key not found. If it was deleted, its value may still be in the history.</p>
        ))}
      {editing && (
        <Editor {...editing} name={place.key} onDone={onDone} onClose={() => setEditing(undefined)} />
      )}
      {deleting && <DeleteKey seen={deleting} onDone={onDone} onClose={() => setDeleting(undefined)} />}
    </section>
  )
}
