import { useState } from 'preact/hooks'
import type { KeyValue } from '../../keys/types.ts'
import { call } from '../calls.ts'
import { escapeKey } from './bytes.ts'
import { deleteCommand } from './commands.ts'
import { Confirm, type DialogCallbacks } from './confirm.tsx'
import { Diff } from './diff.tsx'

/**
 * A dialog that deletes a key if it has not changed. Otherwise, it shows what changed and asks for confirmation
 * again.
 */
export function DeleteKey({ seen: first, ...callbacks }: DialogCallbacks & { seen: KeyValue }) {
  const [seen, setSeen] = useState(first)
  const run = async (): Promise<string | undefined> => {
    const { succeeded, revision, current } = await call('deleteKey', {
      key: seen.key,
      seen: seen.modRevision,
    })
    if (current !== undefined) return void setSeen(current)
    return succeeded ? `Deleted at revision ${revision}.` : 'The key was already deleted.'
  }
  return (
    <Confirm
      {...callbacks}
      title="Delete key"
      action="Delete"
      isDestructive
      command={deleteCommand(seen)}
      run={run}
    >
      <p>
        This deletes <code>{escapeKey(seen.key)}</code>. Its value remains available until the history is
        compacted.
      </p>
      {seen !== first && (
        <>
          <p class="notice warn" role="alert">
            Nothing was deleted: someone else modified this key at revision {seen.modRevision}.
          </p>
          <Diff before={atob(first.base64)} after={atob(seen.base64)} label="Their change" />
        </>
      )}
    </Confirm>
  )
}
