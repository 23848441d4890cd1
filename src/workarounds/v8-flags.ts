export { setFlagsFromString as setV8Flag } from 'node:v8'

/** The flags that nodes and bulk commands set themselves, because `NODE_OPTIONS` does not allow them. */
export const HEAP_FLAGS: readonly string[] = [
  // If one burst of requests survives a garbage collection, V8 assumes that all later ones will too, and allocates them
  // in the old generation. There they keep their messages alive long after they finish.
  '--no-allocation-site-pretenuring',
  // Little survives a young collection, so waking other threads costs more than they save.
  '--no-parallel-scavenge',
  '--no-concurrent-array-buffer-sweeping',
]

/** The flags that every command needs once V8 optimizes its code. */
export const OPTIMIZER_FLAGS: readonly string[] = [
  // V8 aborts if a collection during a fast call into Node discards the caller's optimized code. `Buffer.from` of a
  // concatenated string can start such a collection, because it flattens the string.
  '--no-turbo-fast-api-calls',
]
