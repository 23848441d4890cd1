/** The Node arguments for running a TypeScript program. */
export const RUN_TYPESCRIPT = ['--import', new URL('./preload.mjs', import.meta.url).href]
