/** The prefix that the library added to an error's message. The CLI formats it differently. */
export type ErrorContext = { readonly message: string } & (
  { readonly method: string; readonly subject: string } | { readonly tlsOption: 'ca' | 'cert' | 'key' }
)

/** Registered, because a bundle may have its own copy of this module. */
const CONTEXT = Symbol.for('balsa.errorContext')

export function withContext<Failure extends Error>(error: Failure, context: ErrorContext): Failure {
  return Object.defineProperty(error, CONTEXT, { value: context, configurable: true })
}

export function contextOf(error: Error): ErrorContext | undefined {
  return (error as { [CONTEXT]?: ErrorContext })[CONTEXT]
}
