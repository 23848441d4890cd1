import module from 'node:module'

/** From this version on, `register` is deprecated. Before it, `registerHooks` is missing or experimental. */
const FIRST_SYNCHRONOUS = 25

/**
 * Registers the `resolve` and `load` hooks that a module exports. They must return a promise only if the next hook does.
 *
 * @param {URL} url
 */
export async function registerHooks(url) {
  if (parseInt(process.versions.node) < FIRST_SYNCHRONOUS) return module.register(url)
  const current = /** @type {typeof module & { registerHooks(hooks: unknown): void }} */ (module)
  current.registerHooks(await import(url.href))
}
