import { useEffect, useMemo, useState } from 'preact/hooks'
import { durationMs } from '../../../config/duration.ts'
import { type Bytes, type KeyValue, MAX_TTL_MS } from '../../keys/types.ts'
import { call } from '../calls.ts'
import { unescapeKey, escapeKey } from './bytes.ts'
import { saveCommand } from './commands.ts'
import { Confirm, type DialogCallbacks } from './confirm.tsx'
import { Diff } from './diff.tsx'
import { draftOf, notationsOf, valueOf } from './draft.ts'
import { formatOf, formatValue } from './formats.ts'
import { folderOf, linkTo } from './url-state.ts'
import { ToggleGroup } from './value.tsx'

/** The text area grows with its content up to this many lines. */
const MAX_ROWS = 18

interface EditorProps extends DialogCallbacks {
  readonly title: string
  /** The key or, for a new key, its initial prefix. */
  readonly name: Bytes
  readonly isNew?: boolean
  /** The initial value. */
  readonly value: Bytes
  /** True if the initial value is an old one that had a lease. */
  readonly hadLease?: boolean
  /** The key as the user last saw it, or undefined if it did not exist. */
  readonly seen?: KeyValue | undefined
}

/**
 * A dialog that sets a key if it has not changed. Otherwise, it shows both versions and asks for confirmation again.
 */
export function Editor({
  title,
  name,
  isNew,
  hadLease,
  value: original,
  seen: first,
  ...callbacks
}: EditorProps) {
  const [typedName, setName] = useState(escapeKey(name))
  const [draft, setDraft] = useState(() => draftOf(original))
  const [ttl, setTtl] = useState('')
  const [lastConflict, setConflict] = useState<{ key: Bytes; current: KeyValue | undefined }>()
  const key = unescapeKey(typedName)
  const conflict = lastConflict?.key === key ? lastConflict : undefined
  const seen = conflict ? conflict.current : first
  const stored = useMemo(() => atob(seen?.base64 ?? ''), [seen])
  const theirs = useMemo(() => draftOf(stored, draft.notation).text, [stored, draft.notation])
  const value = useMemo(() => valueOf(draft), [draft])
  const format = useMemo(() => formatOf(original), [original])
  const checked = useMemo(
    () =>
      value !== undefined && (format === 'JSON' || format === 'YAML')
        ? formatValue(value, format)
        : undefined,
    [value, format],
  )
  const notations = useMemo(() => notationsOf(value ?? '\0'), [value])
  const ttlMs = durationMs(ttl.trim())
  const isTtlValid = ttl.trim() === '' || (ttlMs !== undefined && ttlMs >= 1 && ttlMs <= MAX_TTL_MS)
  const losesLease = (hadLease === true || first?.lease !== undefined) && seen?.lease === undefined
  useUnsavedChangesGuard(value !== original)

  const save = async (): Promise<string | undefined> => {
    const { succeeded, revision, current } = await call('saveKey', {
      key,
      base64: btoa(value!),
      seen: seen?.modRevision ?? 0,
      ttlMs,
    })
    if (!succeeded) return void setConflict({ key, current })
    if (isNew) location.assign(linkTo({ prefix: folderOf(key), key }))
    return `Saved at revision ${revision}.`
  }
  return (
    <Confirm
      {...callbacks}
      title={title}
      run={save}
      action={!conflict ? 'Save' : seen ? 'Replace their version' : 'Recreate key'}
      isDestructive={conflict !== undefined}
      command={
        key === '' || value === undefined || !isTtlValid
          ? undefined
          : saveCommand(key, value, seen, ttl.trim())
      }
    >
      <div class="keys-bar">
        {isNew ? (
          <label class="keys-field keys-grow keys-subject">
            Name
            <input
              value={typedName}
              spellcheck={false}
              autocapitalize="none"
              onInput={(event) => setName(event.currentTarget.value)}
            />
          </label>
        ) : (
          <code class="keys-grow keys-subject">{typedName}</code>
        )}
        {(isNew || losesLease || ttl !== '') && (
          <label class="keys-field keys-ttl">
            TTL (optional)
            <input
              value={ttl}
              placeholder="30s, 5m, 7d"
              spellcheck={false}
              autocapitalize="none"
              aria-invalid={!isTtlValid}
              onInput={(event) => setTtl(event.currentTarget.value)}
            />
          </label>
        )}
        <ToggleGroup
          label="Edit as"
          options={(['JSON', 'Text', 'Hex'] as const).filter(
            (each) => each === draft.notation || notations.includes(each),
          )}
          chosen={draft.notation}
          onChoose={(notation) =>
            value !== undefined && notation !== draft.notation && setDraft(draftOf(value, notation))
          }
        />
      </div>
      {conflict && (
        <p class="notice warn" role="alert">
          Nothing was saved:{' '}
          {seen
            ? `someone else modified this key at revision ${seen.modRevision}.`
            : 'this key has since been deleted, or its lease has expired.'}
        </p>
      )}
      <div class="keys-versions">
        {conflict && seen && (
          <label class="keys-field">
            Their version
            <textarea readOnly value={theirs} />
          </label>
        )}
        <label class="keys-field">
          {conflict ? 'Your version' : 'New value'}
          <textarea
            autofocus={!isNew}
            rows={Math.min(draft.text.split('\n', MAX_ROWS).length + 1, MAX_ROWS)}
            spellcheck={false}
            autocapitalize="none"
            value={draft.text}
            onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
          />
        </label>
      </div>
      {draft.notation === 'JSON' && (
        <label class="keys-bar">
          <input
            type="checkbox"
            checked={draft.savesOneLine}
            onChange={(event) => setDraft({ ...draft, savesOneLine: event.currentTarget.checked })}
          />
          {draft.space === '' ? 'Save minified' : 'Save on one line'}
        </label>
      )}
      {!isTtlValid && (
        <p class="notice bad">
          Enter the TTL as a number with a unit, such as 30s, 5m or 7d, up to 100 years.
        </p>
      )}
      {value === undefined && (
        <p class="notice bad">Enter each byte as two hexadecimal digits, such as 0a ff.</p>
      )}
      {checked && 'problem' in checked && (
        <p class="notice warn">{checked.problem.replace(/\.$/, '')}. It will be saved as typed.</p>
      )}
      {seen && value !== undefined && value !== stored && (
        <Diff before={stored} after={value} label="Your change" />
      )}
      {losesLease && ttlMs === undefined && (
        <p class="notice warn">This key had a TTL or lease. It will never expire, unless you enter a TTL.</p>
      )}
      {seen?.lease && ttlMs === undefined && (
        <p class="muted">The key keeps its lease and expires with it.</p>
      )}
    </Confirm>
  )
}

/** Prevents a reload or an accidental Escape from discarding unsaved edits. */
function useUnsavedChangesGuard(isDirty: boolean): void {
  useEffect(() => {
    if (!isDirty) return
    const controller = new AbortController()
    const { signal } = controller
    const onKeyDown = (event: KeyboardEvent): void => {
      if (event.key === 'Escape' && !confirm('Discard your changes?')) event.preventDefault()
    }
    addEventListener('beforeunload', (event) => event.preventDefault(), { signal })
    addEventListener('keydown', onKeyDown, { signal })
    return () => controller.abort()
  }, [isDirty])
}
