import module from 'node:module'

/** From this version on, `register` is deprecated. Before it, `registerHooks` is missing or experimental. */
const FIRST_SYNCHRONOUS = 25

/**
 * Registers the `resolve` and `load` hooks that a module exports. They must return a promise only if the next hook does.
 *
 * @param {URL} url
 */
export async function registerHooks(url) {
  // Jazzer.js instruments modules in an asynchronous hook, which sees only the output of other asynchronous ones.
  const isFuzzing = process.env.BALSA_FUZZ_TARGET !== undefined
  if (isFuzzing || parseInt(process.versions.node) < FIRST_SYNCHRONOUS) return module.register(url)
  const current = /** @type {typeof module & { registerHooks(hooks: unknown): void }} */ (module)
  current.registerHooks(await import(url.href))
}
