import { fileURLToPath } from 'node:url'
import { erased } from './erased.mjs'

const EXAMPLES = new URL('../../examples/', import.meta.url).href

/**
 * The examples import `balsa-client`, which a clone does not install. `balsa` has the same exports.
 *
 * @type {import('node:module').ResolveHook}
 */
export function resolve(specifier, context, nextResolve) {
  const isClient = specifier === 'balsa-client' && context.parentURL?.startsWith(EXAMPLES)
  return nextResolve(isClient ? 'balsa' : specifier, context)
}

/** @type {import('node:module').LoadHook} */
export function load(url, context, nextLoad) {
  if (!url.startsWith('file:') || !url.endsWith('.ts')) return nextLoad(url, context)
  return { format: 'module', source: erased(fileURLToPath(url)), shortCircuit: true }
}
