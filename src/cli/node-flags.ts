/**
 * The environment of the nodes of a local cluster. By itself, glibc's allocator gives each thread an arena, and each keeps what was
 * freed in it. A lower threshold for mmap would save a little more, but long answers would pay for it with page faults.
 */
export const ALLOCATOR_SETTINGS: Readonly<Record<string, string>> = Object.freeze({ MALLOC_ARENA_MAX: '2' })

/**
 * If the requests of one burst outlive a collection, V8 concludes that all later ones will, and allocates them in the old generation. There
 * they keep their messages alive long after their end. Every node sets this flag itself, because `NODE_OPTIONS` does not allow it.
 */
export const NO_PRETENURING = '--no-allocation-site-pretenuring'

/** V8 lets its young generation grow to 32 MiB, with Node 24 on a large machine to 128. A node is no faster with more than 16 MiB. */
const YOUNG_GENERATION = '--max-semi-space-size'

/**
 * The flags with which Node.js runs the nodes of a local cluster.
 *
 * @param own the flags of this process. The nodes get them, too, except for the debugger's port, which only one process
 *   can use
 * @param nodeOptions `NODE_OPTIONS` of the environment. A flag on the command line would override it, so the size of
 *   the young generation is set only if it is not given here
 */
export function nodeFlags(own: readonly string[], nodeOptions = ''): string[] {
  const kept = own.filter((flag) => !flag.startsWith('--inspect'))
  // V8 accepts dashes and underscores.
  const chosen = nodeOptions.replaceAll('_', '-').includes(YOUNG_GENERATION)
  return chosen ? kept : [`${YOUNG_GENERATION}=8`, ...kept]
}
