import { type ConsoleHandler, consoleHandler } from './handler.ts'
import type { ConsoleDeps } from './method.ts'
import { type PlainRequest, type PlainResponse, sendInternalError } from '../rpc/plain-request.ts'

/**
 * Returns a handler that serves console requests and returns false for all others. The console is set up on
 * the first such request, so it costs nothing until it is used.
 */
export function lazyConsole(
  deps: ConsoleDeps,
): (path: string, request: PlainRequest, response: PlainResponse) => boolean {
  let handler: ConsoleHandler | undefined
  return (path, request, response) => {
    if (path !== '/console' && !path.startsWith('/console/')) return false
    handler ??= consoleHandler(deps)
    handler(path, request, response).catch((error: unknown) => {
      deps.onError(error)
      sendInternalError(response)
    })
    return true
  }
}
