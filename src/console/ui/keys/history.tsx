import { useLayoutEffect, useState } from 'preact/hooks'
import type { Bytes, KeyValue } from '../../keys/types.ts'
import { useCall } from '../calls.ts'
import { ErrorNotice } from '../components.tsx'
import { escapeKey } from './bytes.ts'
import { Diff } from './diff.tsx'
import { POLL_MS } from './live.ts'
import { ToggleGroup, Value } from './value.tsx'
import { When } from './when.tsx'

interface HistoryProps {
  readonly name: Bytes
  /** The revision of the key's current value, if it has one. */
  readonly current: number | undefined
  /** Undefined if the user may not write the key. */
  readonly onRestore: ((old: KeyValue) => void) | undefined
}

/** The changes to a key, newest first, with the details of the selected one. */
export function History(props: HistoryProps) {
  const [pages, setPages] = useState([0])
  const { data, error } = useCall('keyHistory', { key: props.name, until: pages.at(-1)! }, POLL_MS)
  const { changes = [], times = {}, more = false, compactedRevision = 0 } = data ?? {}
  const [selected, setSelected] = useState<number>()
  // Keep the selection when newer changes arrive, since the user may be reading it.
  useLayoutEffect(() => setSelected((before) => before ?? changes[0]?.modRevision), [data])
  return (
    <>
      <ErrorNotice error={error} />
      {data && changes.length === 0 && <p class="keys-empty">No history for this key.</p>}
      <div class="keys-history">
        <div class="keys-stack">
          <ol class="keys-rows" aria-label="Changes">
            {changes.map(({ modRevision, version }) => (
              <li key={modRevision}>
                <button aria-current={modRevision === selected} onClick={() => setSelected(modRevision)}>
                  <span class="keys-grow">rev {modRevision}</span>
                  <span class="muted">
                    {modRevision === props.current
                      ? 'current'
                      : (['deleted', 'created'][version] ?? 'changed')}
                  </span>
                  <small class="muted">
                    <When time={times[modRevision]} />
                  </small>
                </button>
              </li>
            ))}
          </ol>
          <div class="keys-bar">
            {pages.length > 1 && <button onClick={() => setPages(pages.slice(0, -1))}>Newer</button>}
            {more && (
              <button onClick={() => setPages([...pages, changes.at(-1)!.modRevision - 1])}>Older</button>
            )}
          </div>
        </div>
        {selected !== undefined && <Change {...props} revision={selected} />}
      </div>
      {!more && compactedRevision > 0 && (
        <p class="muted">History before revision {compactedRevision} has been compacted.</p>
      )}
    </>
  )
}

function Change({ name, revision, current, onRestore }: HistoryProps & { revision: number }) {
  const { data, error } = useCall('keyChange', { key: name, revision })
  const [view, setView] = useState('Diff')
  const { before, after } = data ?? {}
  // For a deletion, show the value that was deleted.
  const entry = after ?? before
  if (entry === undefined) return <ErrorNotice error={error} />
  const isComparable = before !== undefined || entry.version === 1
  return (
    <div class="keys-stack">
      <div class="keys-bar">
        {isComparable && (
          <ToggleGroup label="Show" options={['Diff', 'Full value']} chosen={view} onChoose={setView} />
        )}
        <span class="keys-grow" />
        {onRestore && entry.modRevision !== current && (
          <button onClick={() => onRestore(entry)}>Restore rev {entry.modRevision}…</button>
        )}
      </div>
      {isComparable && view === 'Diff' ? (
        <Diff
          before={atob(before?.base64 ?? '')}
          after={atob(after?.base64 ?? '')}
          label={`Change at revision ${revision}`}
        />
      ) : (
        <Value value={atob(entry.base64)} fileName={`${escapeKey(name)}.${entry.modRevision}`} />
      )}
    </div>
  )
}
