import { readFileSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'

/** Modules use these to locate their source files, so they must not point to the bundle. */
const IMPORT_META = /\bimport\.meta\.(url|dirname)\b/g

/**
 * Bundles each test file with its imports. A test file needs up to 300 modules, and loading them individually costs a
 * second of CPU time per file.
 *
 * @param {string} root
 * @param {readonly string[]} files relative to `root`
 * @returns {Promise<{ programOf: (file: string) => string, remove: () => void } | undefined>} `undefined` if a file has
 *   a syntax error or an unresolved import
 */
export async function bundleTests(root, files) {
  const { build } = await import('esbuild')
  // Inside the repository, so that the packages are found.
  const dir = join(root, '.cache', `tests-${process.pid}`)
  const remove = () => rmSync(dir, { recursive: true, force: true })
  try {
    await build({
      entryPoints: files.map((file) => join(root, file)),
      outdir: dir,
      outbase: root,
      outExtension: { '.js': '.mjs' },
      bundle: true,
      // Modules shared by several tests are emitted only once.
      splitting: true,
      packages: 'external',
      format: 'esm',
      platform: 'node',
      target: 'es2023',
      sourcemap: 'inline',
      sourcesContent: false,
      logLevel: 'silent',
      plugins: [
        {
          name: 'inline-import-meta',
          setup: (bundler) => bundler.onLoad({ filter: /\.(ts|mjs)$/ }, inlineImportMeta),
        },
      ],
    })
  } catch {
    remove()
    return undefined
  }
  return { programOf: (file) => join(dir, file.replace(/\.\w+$/, '.mjs')), remove }
}

/**
 * @param {{ path: string }} file
 * @returns {import('esbuild').OnLoadResult}
 */
function inlineImportMeta({ path }) {
  const meta = { url: pathToFileURL(path).href, dirname: dirname(path) }
  const contents = readFileSync(path, 'utf8').replace(
    IMPORT_META,
    (_, /** @type {'url' | 'dirname'} */ name) => JSON.stringify(meta[name]),
  )
  return { contents, loader: path.endsWith('.ts') ? 'ts' : 'js' }
}
