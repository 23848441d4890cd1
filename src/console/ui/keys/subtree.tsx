import { useRef, useState } from 'preact/hooks'
import type { ResponseOf } from '../../api.ts'
import type { Bytes } from '../../keys/types.ts'
import { call, useCall } from '../calls.ts'
import { ErrorNotice } from '../components.tsx'
import { unescapeKey, escapeKey } from './bytes.ts'
import { copyTreeCommand, deleteTreeCommand } from './commands.ts'
import { Confirm, type DialogCallbacks } from './confirm.tsx'
import { pluralize } from './labels.ts'

/** A dialog that counts the keys under a prefix, and deletes them unless more have been added since. */
export function DeleteTree({ prefix, ...callbacks }: DialogCallbacks & { prefix: Bytes }) {
  const { data: tree, error, reload } = useCall('countTree', { prefix })
  const [hasGrown, setGrown] = useState(false)
  const keys = tree ? pluralize(tree.count, 'key') : 'keys'
  const run = async (): Promise<string | undefined> => {
    const { succeeded, deleted } = await call('deleteTree', { prefix, revision: tree!.revision })
    if (succeeded) return `Deleted ${pluralize(deleted, 'key')}.`
    setGrown(true)
    return void reload()
  }
  return (
    <Confirm
      {...callbacks}
      title="Delete subtree"
      action={`Delete ${keys}`}
      isDestructive
      command={tree && deleteTreeCommand(prefix)}
      run={run}
    >
      <p>
        This atomically deletes the <strong>{keys}</strong> with the prefix <code>{escapeKey(prefix)}</code>.
      </p>
      {hasGrown && (
        <p class="notice warn" role="alert">
          Nothing was deleted: keys were added in the meantime. Check the new count.
        </p>
      )}
      <ErrorNotice error={error} />
    </Confirm>
  )
}

/** A dialog that counts the keys under a prefix, and copies them in batches as of that revision. */
export function CopyTree({ prefix, onDone, onClose }: DialogCallbacks & { prefix: Bytes }) {
  const { data: tree, error } = useCall('countTree', { prefix })
  const [name, setName] = useState('')
  const [keepTtl, setKeepTtl] = useState(false)
  const [progress, setProgress] = useState(0)
  const isCanceled = useRef(false)
  const to = unescapeKey(name)
  const keys = tree ? pluralize(tree.count, 'key') : 'keys'
  const run = async (): Promise<string | undefined> => {
    let copied = 0
    let madePermanent = 0
    const summary = (): string =>
      `${pluralize(copied, 'key')}.` +
      (madePermanent > 0 ? ` Unlike the source, ${pluralize(madePermanent, 'key')} will not expire.` : '')
    for (let from: Bytes | undefined = ''; from !== undefined;) {
      if (isCanceled.current) return void onDone(`Stopped after copying ${summary()}`)
      const batch: ResponseOf<'copyTree'> = await call('copyTree', {
        prefix,
        to,
        revision: tree!.revision,
        from,
        keepTtl,
      })
      madePermanent += batch.madePermanent ?? 0
      setProgress((copied += batch.copied))
      from = batch.next
    }
    return `Copied ${summary()}`
  }
  const close = (): void => {
    isCanceled.current = true
    onClose()
  }
  return (
    <Confirm
      title="Copy subtree"
      action={`Copy ${keys}`}
      command={tree && to !== '' ? copyTreeCommand(prefix, to, keepTtl) : undefined}
      run={run}
      onDone={onDone}
      onClose={close}
    >
      <p>
        This copies the <strong>{keys}</strong> with the prefix <code>{escapeKey(prefix)}</code>. No keys are
        overwritten. {keepTtl ? 'Each copy shares the lease of its source.' : 'The copies never expire.'}
      </p>
      <label class="keys-field">
        New prefix
        <input
          value={name}
          readOnly={progress > 0}
          spellcheck={false}
          autocapitalize="none"
          onInput={(event) => setName(event.currentTarget.value)}
        />
      </label>
      <label class="keys-bar">
        <input
          type="checkbox"
          checked={keepTtl}
          disabled={progress > 0}
          onChange={(event) => setKeepTtl(event.currentTarget.checked)}
        />
        Keep TTLs and leases
      </label>
      {to !== '' && (
        <p class="muted">
          <code>{escapeKey(prefix)}example</code> becomes <code>{name}example</code>.
        </p>
      )}
      {progress > 0 && (
        <p class="notice">
          Copied {progress.toLocaleString('en')} of {keys}. If interrupted, run the command below to copy the
          rest.
        </p>
      )}
      <ErrorNotice error={error} />
    </Confirm>
  )
}
