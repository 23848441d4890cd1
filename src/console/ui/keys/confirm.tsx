import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { CallError } from '../calls.ts'
import { Dialog, EndpointsHint, ErrorNotice } from '../components.tsx'
import type { EquivalentCommand } from './commands.ts'

/** The callbacks for closing a dialog that modifies keys. */
export interface DialogCallbacks {
  /** Called after keys were modified, with a message that describes the change. */
  readonly onDone: (message: string) => void
  readonly onClose: () => void
}

interface ConfirmProps extends DialogCallbacks {
  readonly title: string
  /** The button label. */
  readonly action: string
  readonly isDestructive?: boolean
  /** Undefined while the change cannot be made. */
  readonly command: EquivalentCommand | undefined
  /** Applies the change. Resolves to a message, or to undefined if the user has to review it again. */
  readonly run: () => Promise<string | undefined>
  readonly children: ComponentChildren
}

/** A dialog that previews a change, with the equivalent command next to the button. */
export function Confirm({
  title,
  action,
  isDestructive,
  command,
  run,
  onDone,
  onClose,
  children,
}: ConfirmProps) {
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<CallError>()
  const isDisabled = isBusy || command === undefined
  const confirm = async ({ detail: clicks }: MouseEvent): Promise<void> => {
    // The second click of a double-click would confirm a conflict that the user has not seen.
    if (isDisabled || clicks > 1) return
    setBusy(true)
    setError(undefined)
    const message = await run().catch(setError)
    setBusy(false)
    if (message === undefined) return
    onClose()
    onDone(message)
  }
  return (
    <Dialog title={title} onClose={onClose}>
      <div class="keys-stack">
        {children}
        <ErrorNotice error={error} />
        {error?.reason === 'QUOTA_EXCEEDED' && (
          <p class="muted">
            To make room, delete or shrink keys with that prefix. An administrator can raise the limit with{' '}
            <code>balsa quota set</code>.
          </p>
        )}
        {error?.outcomeUnknown && <p class="notice warn">The change may have been applied anyway.</p>}
        <div class="keys-bar">
          <div class="keys-grow keys-command">
            {command && (
              <pre class="keys-value" tabIndex={0} role="region" aria-label="Equivalent command">
                {command.line}
              </pre>
            )}
          </div>
          <button onClick={onClose}>Cancel</button>
          <button
            class={isDestructive ? 'danger' : 'primary'}
            aria-disabled={isDisabled}
            onClick={(event) => void confirm(event)}
          >
            {action}
          </button>
        </div>
        {command?.note && <p class="muted">{command.note}</p>}
        {command && <EndpointsHint />}
      </div>
    </Dialog>
  )
}
