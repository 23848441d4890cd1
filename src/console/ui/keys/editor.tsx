import { useEffect, useMemo, useState } from 'preact/hooks'
import type { Bytes, KeyValue } from '../../keys/types.ts'
import { call } from '../calls.ts'
import { bytesOf, fromHex, hexOf, unescapeKey, escapeKey, textOf } from './bytes.ts'
import { saveCommand } from './commands.ts'
import { Confirm, type DialogCallbacks } from './confirm.tsx'
import { Diff } from './diff.tsx'
import { formatOf, formatValue } from './formats.ts'
import { folderOf, linkTo } from './url-state.ts'
import { ToggleGroup } from './value.tsx'

interface EditorProps extends DialogCallbacks {
  readonly title: string
  /** The key or, for a new key, its initial prefix. */
  readonly name: Bytes
  readonly isNew?: boolean
  /** The initial value. */
  readonly value: Bytes
  /** The key as the user last saw it, or undefined if it did not exist. */
  readonly seen?: KeyValue | undefined
}

/** A value in a text area. Text areas normalize line breaks to LF, so the original style is stored separately. */
interface Draft {
  readonly notation: 'Text' | 'Hex'
  readonly text: string
  readonly lineBreak: string
}

/**
 * A dialog that sets a key if it has not changed. Otherwise, it shows both versions and asks for confirmation again.
 */
export function Editor({ title, name, isNew, value: original, seen: first, ...callbacks }: EditorProps) {
  const [typedName, setName] = useState(escapeKey(name))
  const [draft, setDraft] = useState(() => draftOf(original))
  const [lastConflict, setConflict] = useState<{ key: Bytes; current: KeyValue | undefined }>()
  const key = unescapeKey(typedName)
  const conflict = lastConflict?.key === key ? lastConflict : undefined
  const seen = conflict ? conflict.current : first
  const stored = useMemo(() => atob(seen?.base64 ?? ''), [seen])
  const theirs = useMemo(() => draftOf(stored, draft.notation).text, [stored, draft.notation])
  const value = useMemo(() => valueOf(draft), [draft])
  const format = useMemo(() => formatOf(original), [original])
  const checked = useMemo(
    () => (value === undefined || format === 'Bytes' ? undefined : formatValue(value, format)),
    [value, format],
  )
  useUnsavedChangesGuard(value !== original)

  const save = async (): Promise<string | undefined> => {
    const { succeeded, revision, current } = await call('saveKey', {
      key,
      base64: btoa(value!),
      seen: seen?.modRevision ?? 0,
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
      command={key === '' || value === undefined ? undefined : saveCommand(key, value, seen)}
    >
      <div class="keys-bar">
        {isNew ? (
          <label class="keys-field keys-grow">
            Name
            <input
              value={typedName}
              spellcheck={false}
              autocapitalize="none"
              onInput={(event) => setName(event.currentTarget.value)}
            />
          </label>
        ) : (
          <code class="keys-grow">{typedName}</code>
        )}
        <ToggleGroup
          label="Edit as"
          options={
            draft.notation === 'Text' || (value !== undefined && textOf(value) !== undefined)
              ? ['Text', 'Hex']
              : ['Hex']
          }
          chosen={draft.notation}
          onChoose={(notation) => value !== undefined && setDraft(draftOf(value, notation))}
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
            spellcheck={false}
            autocapitalize="none"
            value={draft.text}
            onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
          />
        </label>
      </div>
      {value === undefined && (
        <p class="notice bad">Enter each byte as two hexadecimal digits, such as 0a ff.</p>
      )}
      {checked && 'problem' in checked && <p class="notice warn">{checked.problem}</p>}
      {seen && value !== undefined && value !== stored && (
        <Diff before={stored} after={value} label="Your change" />
      )}
      {seen?.lease && <p class="muted">The key keeps its lease and expires with it.</p>}
    </Confirm>
  )
}

/** Falls back to hex for a value that would not round-trip as text. */
function draftOf(value: Bytes, notation: Draft['notation'] = 'Text'): Draft {
  const text = textOf(value)?.replace(/\r\n?/g, '\n') ?? ''
  const draft: Draft = { notation, text, lineBreak: value.includes('\r') ? '\r\n' : '\n' }
  if (notation === 'Text' && valueOf(draft) === value) return draft
  return {
    ...draft,
    notation: 'Hex',
    text: value.replace(/[^]{1,16}/g, (line) => `${hexOf(line, ' ').trim()}\n`),
  }
}

function valueOf({ notation, text, lineBreak }: Draft): Bytes | undefined {
  return notation === 'Hex' ? fromHex(text) : bytesOf(text.replaceAll('\n', lineBreak))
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
