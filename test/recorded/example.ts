/**
 * A message or record with every field set. If a field is added later, leave it out here, and add an example that has it: the
 * bytes of the others must not change.
 */
export interface Example {
  readonly name: string
  readonly encode: () => Uint8Array
  readonly decode: (bytes: Uint8Array) => unknown
  /** Decodes the bytes and re-encodes the result. */
  readonly repeat: (bytes: Uint8Array) => Uint8Array
}

/** Creates an example for a codec. */
export function example<Given, Found extends Given>(
  name: string,
  { encode, decode }: { encode: (value: Given) => Uint8Array; decode: (bytes: Uint8Array) => Found },
  value: Given,
): Example {
  return { name, encode: () => encode(value), decode, repeat: (bytes) => encode(decode(bytes)) }
}
