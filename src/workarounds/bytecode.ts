import { createRequire } from 'node:module'
import { Script } from 'node:vm'

type Bundle = (module: { exports: unknown }, require: unknown) => void

/**
 * Loads a bundle, using the bytecode cached by the build if it was built with the same Node release.
 *
 * The build wraps the bundle in a function. `compileFunction` would need no wrapper, but it can save bytecode only
 * while it compiles, which is too early for `saveBytecode` in scripts/lib/bundles.mjs.
 */
export function requireWithBytecode(filename: string): unknown {
  // An import would also load the stream and promise APIs of `fs`.
  const { existsSync, readFileSync } = process.getBuiltinModule('node:fs')
  const bytecode = `${filename}.${process.version}-${process.arch}.cache`
  const cachedData = existsSync(bytecode) ? readFileSync(bytecode) : undefined
  const script = new Script(readFileSync(filename, 'utf8'), { filename, cachedData })
  const define = script.runInThisContext() as Bundle
  const module = { exports: {} }
  define(module, createRequire(filename))
  return module.exports
}
