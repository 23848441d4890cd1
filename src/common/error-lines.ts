const LINES = new WeakMap<object, readonly string[]>()

/**
 * Creates an error whose message has several lines. The CLI escapes a line break in any other message, because it may
 * come from a key or value.
 */
export function multilineError<E extends Error>(
  Type: new (message: string) => E,
  lines: readonly string[],
): E {
  const error = new Type(lines.join('\n'))
  LINES.set(error, lines)
  return error
}

/** Undefined unless the error is from `multilineError`. */
export function linesOf(error: unknown): readonly string[] | undefined {
  return error instanceof Error ? LINES.get(error) : undefined
}
