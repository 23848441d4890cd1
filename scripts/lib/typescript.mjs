/** The Node arguments for running a TypeScript program. */
export const RUN_TYPESCRIPT = ['--import', new URL('./erase-types.mjs', import.meta.url).href]
