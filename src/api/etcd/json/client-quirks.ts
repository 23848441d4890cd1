// HTTP clients differ in what they take for a failure, and in what makes them try another node.
import type { PlainRequest, PlainResponse } from '../../../rpc/plain-request.ts'
import { status } from '../../../rpc/status.ts'

/** Before 4.0.6, Patroni repeats a call that got status 503 at the same node, and leaves only a broken connection. */
const OLD_PATRONI = /^Patroni\/(?:[0-3]\.|4\.0\.[0-5]\b)/

/** Without `--fail`, curl exits with 0 after any complete response. */
const CURL = /^curl\//

/** The calls after which a script would go on as if it held a lock, or had seen all changes. */
const WAITING_CALL = /\/(?:watch|lock\/lock|election\/(?:campaign|observe))(?:\?|$)/

/** True if the response to a call that this node cannot serve must be left incomplete, after the error has been sent. */
export function mustCutOff({ headers, url = '' }: PlainRequest, code: number): boolean {
  if (code !== status.UNAVAILABLE) return false
  const client = headers['user-agent'] ?? ''
  return OLD_PATRONI.test(client) || (CURL.test(client) && WAITING_CALL.test(url))
}

/**
 * Patroni acts on the state that it has listed and watched, and repeats both after a failure. Its reads are all
 * serializable, and a replica may not write for hours. So with a frozen view it would keep renewing its lease, and never
 * see that its primary has died.
 */
export function needsCurrentReads({ headers }: PlainRequest): boolean {
  return headers['user-agent']?.startsWith('Patroni/') === true
}

/** Breaks a response, once `text` and everything before it have been sent. */
export function cutOff(response: PlainResponse, text = ''): void {
  response.write(text, () => response.destroy())
}
