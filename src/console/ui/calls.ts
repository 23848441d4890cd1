import { useEffect, useState } from 'preact/hooks'
import type { ResponseOf, Api, Failure, RequestOf } from '../api.ts'

/** How long to wait for the node to respond. */
const TIMEOUT_MS = 15_000

const TOKEN_STORAGE_KEY = 'balsa-token'
const SOURCE_STORAGE_KEY = 'balsa-token-source'

/** A failed call. The code is DISCONNECTED if there was no response, in which case a write may have been applied. */
export class CallError extends Error {
  readonly code: Failure['code'] | 'DISCONNECTED'
  readonly reason: Failure['reason']
  readonly outcomeUnknown: boolean

  constructor({
    code,
    reason,
    message,
    outcomeUnknown = false,
  }: Omit<Failure, 'code'> & Pick<CallError, 'code'>) {
    super(message)
    this.code = code
    this.reason = reason
    this.outcomeUnknown = outcomeUnknown
  }
}

/**
 * Logs this tab in. Unlike a cookie, the token is never sent to other ports on the host, and is discarded when
 * the tab closes.
 */
export function setToken(token: string, source: 'issued' | 'pasted'): void {
  // A form that is submitted twice gets two tokens.
  const replaced = issuedToken()
  if (replaced !== undefined && replaced !== token) revokeToken(replaced).catch(() => {})
  sessionStorage.setItem(TOKEN_STORAGE_KEY, token)
  sessionStorage.setItem(SOURCE_STORAGE_KEY, source)
}

export function forgetToken(): void {
  sessionStorage.removeItem(TOKEN_STORAGE_KEY)
  sessionStorage.removeItem(SOURCE_STORAGE_KEY)
}

/** This tab's token, if its login issued it. A pasted one may be in use elsewhere, so it is never revoked. */
export function issuedToken(): string | undefined {
  if (sessionStorage.getItem(SOURCE_STORAGE_KEY) !== 'issued') return undefined
  return sessionStorage.getItem(TOKEN_STORAGE_KEY) ?? undefined
}

/** Resolves once the token is invalid, which it may already be. */
export async function revokeToken(token: string): Promise<void> {
  await callWith(token, 'logout', { token }).catch((error: CallError) => {
    if (error.code !== 'UNAUTHENTICATED') throw error
  })
}

/** Calls a method on the node that served the page. Rejects with a CallError. */
export function call<Name extends keyof Api>(
  name: Name,
  request: RequestOf<Name>,
  signal?: AbortSignal,
): Promise<ResponseOf<Name>> {
  return callWith(sessionStorage.getItem(TOKEN_STORAGE_KEY), name, request, signal)
}

async function callWith<Name extends keyof Api>(
  token: string | null,
  name: Name,
  request: RequestOf<Name>,
  signal?: AbortSignal,
): Promise<ResponseOf<Name>> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS)
  let failure: Failure | undefined
  try {
    const response = await fetch(`console/api/${name}`, {
      method: 'POST',
      headers: {
        'Content-Type': 'application/json',
        ...(token !== null && { Authorization: `Bearer ${token}` }),
      },
      body: JSON.stringify(request),
      // Users often close the tab right after they log out.
      keepalive: name === 'logout',
      signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout]),
    })
    if (response.ok) return (await response.json()) as ResponseOf<Name>
    if (response.headers.get('Content-Type') === 'application/json')
      failure = (await response.json()) as Failure
    else if (response.status === 403) failure = { code: 'PERMISSION_DENIED', message: await response.text() }
  } catch {
    // Browsers do not expose why a request failed.
  }
  throw new CallError(
    failure ?? { code: 'DISCONNECTED', message: 'the node is not responding', outcomeUnknown: true },
  )
}

export interface CallState<Data> {
  /** The latest response to this request. Retained while later calls fail. */
  readonly data?: Data | undefined
  /** The error from the latest call. */
  readonly error?: CallError | undefined
  /** Repeats the call immediately. */
  readonly reload: () => void
}

/** Calls a method whenever the request changes, and also every `intervalMs` if given. A hidden tab does not poll. */
export function useCall<Name extends keyof Api>(
  name: Name,
  request: RequestOf<Name>,
  intervalMs?: number,
): CallState<ResponseOf<Name>> {
  const requestKey = JSON.stringify([name, request])
  const [last, setLast] = useState<{ requestKey: string; data?: ResponseOf<Name>; error?: CallError }>({
    requestKey,
  })
  const [reloads, setReloads] = useState(0)
  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    const poll = async (): Promise<void> => {
      while (!signal.aborted) {
        const outcome = await call(name, request, signal).then(
          (data) => ({ data, error: undefined }),
          (error: CallError) => ({ error }),
        )
        if (signal.aborted) return
        setLast((previous) => ({
          ...(previous.requestKey === requestKey && previous),
          requestKey,
          ...outcome,
        }))
        if (intervalMs === undefined) return
        await nextPoll(intervalMs)
      }
    }
    void poll()
    return () => controller.abort()
  }, [requestKey, intervalMs, reloads])
  return { ...(last.requestKey === requestKey && last), reload: () => setReloads((count) => count + 1) }
}

/**
 * Waits for the next multiple of the interval, and then until the tab is visible. All tabs poll at the same times, so
 * the node wakes up only once for all of them.
 */
export async function nextPoll(intervalMs: number): Promise<void> {
  await pause(intervalMs - (Date.now() % intervalMs))
}

/** Waits for `ms` milliseconds, and then until the tab is visible. */
export async function pause(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms))
  if (document.hidden)
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }))
}
