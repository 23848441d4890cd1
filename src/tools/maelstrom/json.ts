/** Any JSON value. */
export type Json =
  null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json | undefined }

/** A value that cannot be stored exactly. The message says why. */
export class JsonError extends Error {
  override readonly name = 'JsonError'
}

/** Deeper values are rejected, because they could overflow the stack. */
const MAX_DEPTH = 200

const MAX_INTEGER = Number.MAX_SAFE_INTEGER

/**
 * Serializes a value as canonical JSON: two values produce the same string if and only if they are equal. Object keys
 * are sorted, and there is no whitespace. Numbers follow JavaScript (1.0 is 1).
 *
 * Throws a JsonError for a value that is nested too deeply, and for integers beyond 2^53, which JavaScript cannot
 * represent exactly.
 */
export function canonicalJson(value: Json, depth = 0): string {
  if (depth > MAX_DEPTH) throw new JsonError(`nested more than ${MAX_DEPTH} levels deep`)
  if (typeof value === 'number') {
    if (Number.isInteger(value) && Math.abs(value) > MAX_INTEGER) {
      throw new JsonError(`integers beyond ${MAX_INTEGER} cannot be represented exactly`)
    }
    return JSON.stringify(value)
  }
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (isList(value)) return `[${value.map((item) => canonicalJson(item, depth + 1)).join()}]`
  const fields = Object.keys(value)
    .sort()
    .map((name) => `${JSON.stringify(name)}:${canonicalJson(value[name] ?? null, depth + 1)}`)
  return `{${fields.join()}}`
}

/** `Array.isArray`, with a type that fits JSON values. */
function isList(value: object): value is readonly Json[] {
  return Array.isArray(value)
}
