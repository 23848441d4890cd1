import { AsyncResource } from 'node:async_hooks'

const NO_CONTEXT = new AsyncResource('balsa')

// The library itself may be loaded during a request, and Node.js has no public way to create an empty context.
for (const field of Object.getOwnPropertySymbols(NO_CONTEXT))
  if (field.description === 'context_frame') Reflect.set(NO_CONTEXT, field, undefined)

/**
 * Calls a function outside the caller's `AsyncLocalStorage` context. Sockets, timers and loops that many calls share
 * would otherwise run in the context of whichever request started them, and keep its data alive.
 */
export function detached<Args extends unknown[], Result>(
  run: (...args: Args) => Result,
  ...args: Args
): Result {
  return NO_CONTEXT.runInAsyncScope(run, undefined, ...args)
}
