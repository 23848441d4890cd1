import { useState } from 'preact/hooks'
import type { Session } from '../api.ts'
import { call, forgetToken, setToken } from './calls.ts'
import { ErrorNotice } from './components.tsx'

/** Prompts for a user name and password or a token, but only over a secure connection. */
export function Login({ session, onLogin }: { readonly session: Session; readonly onLogin: () => void }) {
  const [error, setError] = useState<Error>()
  const [usesToken, setUsesToken] = useState(false)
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
    if (usesToken) {
      const pasted = (form.get('token') as string).replace(/^\s*bearer /i, '').replaceAll(/\s/g, '')
      if (!/^[\w.+-]+$/.test(pasted)) throw new Error('This is not a token.')
      setToken(pasted, 'pasted')
      const { refusal } = await call('session', {})
      if (refusal === undefined) return onLogin()
      forgetToken()
      throw new Error(refusal)
    }
    const { token } = await call('login', {
      user: form.get('user') as string,
      password: form.get('password') as string,
    })
    setToken(token, 'issued')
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
      {usesToken ? (
        <label>
          Token
          <input key="token" name="token" type="password" autocomplete="off" required />
        </label>
      ) : (
        <>
          <label>
            User
            <input name="user" autocomplete="username" autocapitalize="none" required autofocus />
          </label>
          <label>
            Password
            <input name="password" type="password" autocomplete="current-password" required />
          </label>
        </>
      )}
      <ErrorNotice error={error} />
      <button class="primary">Log in</button>
      <button type="button" onClick={() => setUsesToken(!usesToken)}>
        {usesToken ? 'Use a password' : 'Use a token'}
      </button>
    </form>
  )
}
