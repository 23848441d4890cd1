import { useLayoutEffect, useState } from 'preact/hooks'
import { revokeToken } from './calls.ts'
import { ErrorNotice } from './components.tsx'

/** Revokes the token of a login that this tab has already left, and then returns to the login form. */
export function Logout({ token }: { readonly token: string }) {
  const [error, setError] = useState<Error>()
  const leave = (): void => location.reload()
  const revoke = (): void => {
    setError(undefined)
    revokeToken(token).then(leave, setError)
  }
  useLayoutEffect(revoke, [token])
  if (error === undefined) return <p role="status">Logging out…</p>
  return (
    <section class="card login">
      <h1>Your token may still be valid</h1>
      <p>
        This tab is logged out, but its token could not be revoked. A copy of it would work until 12 hours
        after the login, or until you change your password.
      </p>
      <ErrorNotice error={error} />
      <button class="primary" onClick={revoke}>
        Try again
      </button>
      <button onClick={leave}>Skip</button>
    </section>
  )
}
