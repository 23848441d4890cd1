import { useEffect, useState } from 'preact/hooks'
import type { AnswerOf, Api, Failure, RequestOf } from '../api.ts'

/** A node that has not answered for this long is given up on, in milliseconds. */
const TIMEOUT_MS = 15_000

const TOKEN = 'balsa-token'

/** A failed call. The code is DISCONNECTED if no answer came, and then a write may have happened. */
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

/** Logs this tab in or out. Unlike a cookie, the token is never sent to the host's other ports, and ends with the tab. */
export function setToken(token: string | undefined): void {
  if (token === undefined) sessionStorage.removeItem(TOKEN)
  else sessionStorage.setItem(TOKEN, token)
}

/** Calls a method of the node that served the page. Rejects with a CallError. */
export async function call<Name extends keyof Api>(
  name: Name,
  request: RequestOf<Name>,
  signal?: AbortSignal,
): Promise<AnswerOf<Name>> {
  const token = sessionStorage.getItem(TOKEN)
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
      signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout]),
    })
    if (response.ok) return (await response.json()) as AnswerOf<Name>
    if (response.headers.get('Content-Type') === 'application/json')
      failure = (await response.json()) as Failure
    else if (response.status === 403) failure = { code: 'PERMISSION_DENIED', message: await response.text() }
  } catch {
    // Browsers do not say why a request failed.
  }
  throw new CallError(
    failure ?? { code: 'DISCONNECTED', message: 'the node is not responding', outcomeUnknown: true },
  )
}

export interface Called<Answer> {
  /** The last answer to this request. It stays while later calls fail. */
  readonly data?: Answer | undefined
  /** The error of the last call. */
  readonly error?: CallError | undefined
  /** Calls again at once. */
  readonly reload: () => void
}

/** Calls a method whenever the request changes and, with `everyMs`, at that interval. A hidden tab does not poll. */
export function useCall<Name extends keyof Api>(
  name: Name,
  request: RequestOf<Name>,
  everyMs?: number,
): Called<AnswerOf<Name>> {
  const requestKey = JSON.stringify([name, request])
  const [last, setLast] = useState<{ requestKey: string; data?: AnswerOf<Name>; error?: CallError }>({ requestKey })
  const [reloads, setReloads] = useState(0)
  useEffect(() => {
    const ended = new AbortController()
    const { signal } = ended
    const poll = async (): Promise<void> => {
      while (!signal.aborted) {
        const outcome = await call(name, request, signal).then(
          (data) => ({ data, error: undefined }),
          (error: CallError) => ({ error }),
        )
        if (signal.aborted) return
        setLast((before) => ({ ...(before.requestKey === requestKey && before), requestKey, ...outcome }))
        if (everyMs === undefined) return
        await nextPoll(everyMs)
      }
    }
    void poll()
    return () => ended.abort()
  }, [requestKey, everyMs, reloads])
  return { ...(last.requestKey === requestKey && last), reload: () => setReloads((count) => count + 1) }
}

/**
 * Waits for the next poll of those at this interval, and then until the tab is visible. All tabs poll at the same moments, so
 * that the node wakes up once for them.
 */
export async function nextPoll(everyMs: number): Promise<void> {
  await pause(everyMs - (Date.now() % everyMs))
}

/** Waits for so many milliseconds, and then until the tab is visible. */
export async function pause(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms))
  if (document.hidden)
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }))
}
