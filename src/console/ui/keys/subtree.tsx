import { useRef, useState } from 'preact/hooks'
import type { AnswerOf } from '../../api.ts'
import type { Bytes } from '../../keys/types.ts'
import { call, useCall } from '../calls.ts'
import { Problem } from '../components.tsx'
import { unescapeKey, escapeKey } from './bytes.ts'
import { copyTreeCommand, deleteTreeCommand } from './commands.ts'
import { Confirm, type Ending } from './confirm.tsx'
import { counted } from './words.ts'

/** A dialog that counts the keys under a prefix, and deletes them unless more have been added since. */
export function DeleteTree({ prefix, ...ending }: Ending & { prefix: Bytes }) {
  const { data: tree, error, reload } = useCall('countTree', { prefix })
  const [hasGrown, setGrown] = useState(false)
  const keys = tree ? counted(tree.count, 'key') : 'keys'
  const run = async (): Promise<string | undefined> => {
    const { succeeded, deleted } = await call('deleteTree', { prefix, revision: tree!.revision })
    if (succeeded) return `Deleted ${counted(deleted, 'key')}.`
    setGrown(true)
    return void reload()
  }
  return (
    <Confirm
      {...ending}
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
      <Problem error={error} />
    </Confirm>
  )
}

/** A dialog that counts the keys under a prefix, and copies them in batches as of that revision. */
export function CopyTree({ prefix, onDone, onClose }: Ending & { prefix: Bytes }) {
  const { data: tree, error } = useCall('countTree', { prefix })
  const [name, setName] = useState('')
  const [progress, setProgress] = useState(0)
  const isCancelled = useRef(false)
  const to = unescapeKey(name)
  const keys = tree ? counted(tree.count, 'key') : 'keys'
  const run = async (): Promise<string | undefined> => {
    let copied = 0
    for (let from: Bytes | undefined = ''; from !== undefined;) {
      if (isCancelled.current) return void onDone(`Stopped after copying ${counted(copied, 'key')}.`)
      const part: AnswerOf<'copyTree'> = await call('copyTree', {
        prefix,
        to,
        revision: tree!.revision,
        from,
      })
      setProgress((copied += part.copied))
      from = part.next
    }
    return `Copied ${counted(copied, 'key')}.`
  }
  const close = (): void => {
    isCancelled.current = true
    onClose()
  }
  return (
    <Confirm
      title="Copy subtree"
      action={`Copy ${keys}`}
      command={tree && to !== '' ? copyTreeCommand(prefix, to) : undefined}
      run={run}
      onDone={onDone}
      onClose={close}
    >
      <p>
        This copies the <strong>{keys}</strong> with the prefix <code>{escapeKey(prefix)}</code>. No keys are
        overwritten, and leases are not copied.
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
      {to !== '' && (
        <p class="muted">
          <code>{escapeKey(prefix)}example</code> becomes <code>{name}example</code>.
        </p>
      )}
      {progress > 0 && (
        <p class="notice">
          Copied {progress.toLocaleString('en')} of {keys}. If interrupted, run the command below to copy the rest.
        </p>
      )}
      <Problem error={error} />
    </Confirm>
  )
}
