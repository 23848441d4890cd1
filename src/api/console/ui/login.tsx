import { useState } from 'preact/hooks'
import type { Session } from '../api.ts'
import { call, setToken } from './calls.ts'
import { ErrorNotice } from './components.tsx'

/** Prompts for a user name and password, but only over a secure connection. */
export function Login({ session, onLogin }: { readonly session: Session; readonly onLogin: () => void }) {
  const [error, setError] = useState<Error>()
  if (session.access === 'insecure')
    return (
      <section class="card login">
        <h1>Logging in requires TLS</h1>
        <p>This cluster requires a login, but at this address your password would be sent unencrypted.</p>
        <p>
          Enable TLS for clients, or forward the port with <code>ssh -L</code> and open the console at{' '}
          <code>localhost</code>.
        </p>
      </section>
    )
  const logIn = async (form: FormData): Promise<void> => {
    setError(undefined)
    const { token } = await call('login', {
      user: form.get('user') as string,
      password: form.get('password') as string,
    })
    setToken(token)
    onLogin()
  }
  return (
    <form
      class="card login"
      onSubmit={(event) => {
        event.preventDefault()
        logIn(new FormData(event.currentTarget)).catch(setError)
      }}
    >
      <h1>Log in</h1>
      <label>
        User
        <input name="user" autocomplete="username" autocapitalize="none" required autofocus />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
      <ErrorNotice error={error} />
      <button class="primary">Log in</button>
    </form>
  )
}
