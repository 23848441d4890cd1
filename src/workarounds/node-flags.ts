/**
 * Environment variables for the nodes of a local cluster. By default, glibc's allocator gives each thread an arena,
 * and each arena holds on to freed memory. A lower mmap threshold would save a little more, but would cost page
 * faults for large responses.
 */
export const ALLOCATOR_SETTINGS: Readonly<Record<string, string>> = Object.freeze({ MALLOC_ARENA_MAX: '2' })

/** V8 lets the young generation grow with the machine's memory, but more than 16 MiB does not make a node faster. */
const SEMI_SPACE_FLAG = '--max-semi-space-size'

/**
 * The Node.js flags for the nodes of a local cluster.
 *
 * @param execArgv the flags of this process. The nodes inherit them, except for the debugger port, which only one
 *   process can use
 * @param nodeOptions the value of `NODE_OPTIONS`. A command-line flag would override it, so the young generation size
 *   is set only if it is not specified there
 */
export function nodeFlags(execArgv: readonly string[], nodeOptions = ''): string[] {
  const inherited = execArgv.filter((flag) => !flag.startsWith('--inspect'))
  // V8 accepts dashes and underscores.
  const isSizeSet = nodeOptions.replaceAll('_', '-').includes(SEMI_SPACE_FLAG)
  return isSizeSet ? inherited : [`${SEMI_SPACE_FLAG}=8`, ...inherited]
}
