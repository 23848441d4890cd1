import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'

/** Compiled files, named by a hash of their source. */
const CACHE = new URL('../../.cache/erased/', import.meta.url)

/** Part of the hash. It must change whenever the transform or the compiler does. */
const ESBUILD = new URL('../../node_modules/esbuild/package.json', import.meta.url)
const CACHE_VERSION = `2 ${JSON.parse(readFileSync(ESBUILD, 'utf8')).version}`

/**
 * Returns a TypeScript file with its types stripped, and caches the result.
 *
 * @param {string} fileName
 * @returns {string | Buffer}
 * @throws SyntaxError if the file is not valid TypeScript
 */
export function erased(fileName) {
  const text = readFileSync(fileName, 'utf8')
  // The directory is not hashed, so a copy of the repository gets the same hashes.
  const hash = createHash('sha256')
    .update([CACHE_VERSION, basename(fileName), text].join('\0'))
    .digest('hex')
  const cached = new URL(`${hash}.js`, CACHE)
  if (existsSync(cached)) return readFileSync(cached)
  const source = erase(fileName, text)
  if (process.env['BALSA_KEEP_ERASED'] !== 'no') writeCache(cached, source)
  return source
}

/**
 * Fills the cache for a directory tree, so that programs that start concurrently do not each start the compiler. Syntax
 * errors are ignored here, and reported when the file is imported.
 *
 * @param {string} dir
 * @param {AbortSignal} signal stops early when aborted
 */
export async function eraseAll(dir, signal) {
  const names = /** @type {string[]} */ (existsSync(dir) ? readdirSync(dir, { recursive: true }) : [])
  for (const name of names) {
    if (!name.endsWith('.ts')) continue
    // Signals are delivered only between turns of the event loop.
    await setImmediate()
    if (signal.aborted) return
    try {
      erased(join(dir, name))
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error
    }
  }
}

/**
 * Writes a cache entry atomically, because other processes may be reading it.
 *
 * @param {URL} target
 * @param {string} source
 */
function writeCache(target, source) {
  mkdirSync(CACHE, { recursive: true })
  const temporary = new URL(`${target.href}.${process.pid}`)
  writeFileSync(temporary, source)
  renameSync(temporary, target)
}

/**
 * @param {string} fileName
 * @param {string} text
 */
function erase(fileName, text) {
  /** @type {typeof import('esbuild')} */
  const esbuild = createRequire(import.meta.url)('esbuild')
  try {
    const { code } = esbuild.transformSync(text, {
      loader: 'ts',
      target: 'es2023',
      sourcemap: 'inline',
      sourcefile: basename(fileName),
      // Types use `import type`, so all other imports stay.
      tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: true } },
    })
    return code
  } catch (error) {
    const [problem] = /** @type {import('esbuild').TransformFailure} */ (error).errors ?? []
    if (problem === undefined) throw error
    throw new SyntaxError(`${fileName}: ${problem.text} (line ${problem.location?.line})`, { cause: error })
  }
}
