import './app.css'
import { useErrorBoundary, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { forgetToken, issuedToken, useCall } from './calls.ts'
import { ErrorNotice, HasLeader } from './components.tsx'
import { Login } from './login.tsx'
import { Logout } from './logout.tsx'
import { OtherNodes } from './other-nodes.tsx'
import { type Page, PAGES } from './pages.ts'
import { href, isOtherCluster, type PageProps, useRoute } from './route.ts'
import { Shortcuts } from './shortcuts.tsx'

/** How often the console checks that its node is reachable and its login is still valid. */
const SESSION_POLL_MS = 3000

const THEME_STORAGE_KEY = 'balsa-theme'

/** The application shell: navigation, login and connection status. */
export function App() {
  const { data: session, error, reload } = useCall('session', {}, SESSION_POLL_MS)
  const { name, params } = useRoute()
  const page = name === '' ? PAGES[0] : PAGES.find((each) => each.name === name)
  const hasAccess = session?.access === 'open' || session?.access === 'logged-in'
  const [tokenToRevoke, setTokenToRevoke] = useState<string>()
  const main = useRef<HTMLElement>(null)
  useLayoutEffect(() => {
    document.title = [page?.title, session?.clusterName, 'Balsa'].filter(Boolean).join(' · ')
  }, [page, session?.clusterName])
  // Move keyboard and screen reader focus to the new page.
  useLayoutEffect(() => {
    if (hasAccess) main.current?.focus({ preventScroll: true })
  }, [page])
  const logOut = (): void => {
    const token = issuedToken()
    forgetToken()
    // Both clear the screen even if the node is down.
    if (token === undefined) location.reload()
    else setTokenToRevoke(token)
  }
  if (tokenToRevoke !== undefined)
    return (
      <main>
        <Logout token={tokenToRevoke} />
      </main>
    )
  return (
    <>
      <header class="app-bar">
        <a class="app-name" href={href('')}>
          <img src="console/icon.svg" alt="" width="24" height="24" />
          Balsa
        </a>
        <nav aria-label="Pages">
          {hasAccess &&
            PAGES.filter(({ key }) => key !== undefined).map((each) => (
              <a href={href(each.name)} aria-current={each === page ? 'page' : undefined}>
                {each.title}
              </a>
            ))}
        </nav>
        {session && (
          <span class="muted app-node" title={`Balsa ${session.version}`}>
            {session.clusterName} · {session.node}
          </span>
        )}
        <Shortcuts />
        <ThemeSelect />
        {session?.access === 'logged-in' && <button onClick={logOut}>Log out {session.user}</button>}
      </header>
      <main ref={main} tabIndex={-1}>
        {error?.code === 'DISCONNECTED' ? (
          <p class="notice warn" role="alert">
            The connection to {session?.node ?? 'the node'} was lost, so this page may be out of date.
            Reconnecting… {session && <OtherNodes session={session} />}
          </p>
        ) : (
          <ErrorNotice error={error} />
        )}
        {session?.hasLeader === false && error === undefined && (
          <p class="notice bad" role="status">
            <strong>{session.node} has no leader.</strong> Until a majority of the nodes can reach each other,
            nothing can be changed, and this page may be out of date.
          </p>
        )}
        {session &&
          (isOtherCluster(session) ? (
            <OtherCluster />
          ) : hasAccess ? (
            <HasLeader.Provider value={session.hasLeader}>
              <Content key={page?.name} {...{ page, params, session }} />
            </HasLeader.Provider>
          ) : (
            <Login session={session} onLogin={reload} />
          ))}
      </main>
    </>
  )
}

function OtherCluster() {
  return (
    <>
      <h1>This is a different cluster</h1>
      <p class="notice bad" role="alert">
        From this browser, {location.host} does not lead to the cluster that you came from. If you use a
        tunnel, open one to another of its nodes.
      </p>
      <a href={location.pathname}>Open this cluster instead</a>
    </>
  )
}

function Content({ page, ...props }: PageProps & { readonly page: Page | undefined }) {
  const [error, retry] = useErrorBoundary((error) => reportError(error)) as [Error | undefined, () => void]
  if (error !== undefined)
    return (
      <>
        <h1>Something went wrong</h1>
        <ErrorNotice error={error} />
        <button onClick={retry}>Try again</button>
      </>
    )
  if (page === undefined)
    return (
      <>
        <h1>Page not found</h1>
        <a href={href('')}>Go to the home page</a>
      </>
    )
  return <page.View {...props} />
}

function ThemeSelect() {
  const [theme, setTheme] = useState(localStorage.getItem(THEME_STORAGE_KEY) ?? 'system')
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme
    localStorage.setItem(THEME_STORAGE_KEY, theme)
  }, [theme])
  return (
    <select aria-label="Theme" value={theme} onChange={(event) => setTheme(event.currentTarget.value)}>
      <option value="system">System</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  )
}
