import { type ComponentChildren, createContext } from 'preact'
import { useContext, useId, useLayoutEffect, useRef } from 'preact/hooks'
import { CallError } from './calls.ts'

/** False while the application shell shows its banner for an outage. */
export const HasLeader = createContext(true)

/** Shows an error, if any, and announces it to screen readers. */
export function ErrorNotice({ error }: { readonly error: Error | undefined }) {
  const hasLeader = useContext(HasLeader)
  const isOutage = error instanceof CallError && ['UNAVAILABLE', 'NOT_LEADER', 'TIMEOUT'].includes(error.code)
  if (!hasLeader && isOutage && !error.outcomeUnknown)
    return (
      <p class="muted" role="alert">
        This needs a leader.
      </p>
    )
  return error === undefined ? null : (
    <p class="notice bad" role="alert">
      {error.message}
    </p>
  )
}

interface DialogProps {
  readonly title: string
  readonly onClose: () => void
  readonly children: ComponentChildren
}

/** A modal dialog that stays open while it is rendered. The browser traps focus, and restores it afterward. */
export function Dialog({ title, onClose, children }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null)
  const id = useId()
  useLayoutEffect(() => {
    const dialog = ref.current!
    dialog.showModal()
    return () => dialog.close()
  }, [])
  return (
    <dialog ref={ref} aria-labelledby={id} onCancel={onClose}>
      <h2 id={id}>{title}</h2>
      {children}
    </dialog>
  )
}

/** Goes with a command to copy, which would otherwise run on whichever cluster has the default ports. */
export function EndpointsHint() {
  const port = location.port || (location.protocol === 'https:' ? 443 : 80)
  return (
    <p class="muted">
      To run commands on this cluster, set <code>{`BALSA_ENDPOINTS=${location.hostname}:${port}`}</code>
      {location.protocol === 'https:' && ' and your TLS options'}.
    </p>
  )
}
