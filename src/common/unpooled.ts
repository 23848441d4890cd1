/** V8 keeps arrays of up to this size on its heap, where a copy costs less than looking at their `buffer`. */
const MAX_ON_HEAP_BYTES = 64

/**
 * Returns the bytes in memory of their own, for something that outlives its call. They are copied unless they fill
 * their buffer already.
 *
 * A view keeps its whole buffer alive. `Buffer.from`, `Buffer.concat` and `Buffer.allocUnsafe` return views of a 64 KiB
 * pool, and so do the encoders and decoders. On a busy process, each key that is kept would have a pool to itself.
 */
export function unpooled(bytes: Uint8Array): Uint8Array {
  if (bytes.length > MAX_ON_HEAP_BYTES && bytes.length === bytes.buffer.byteLength) return bytes
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  copy.set(bytes)
  return copy
}
