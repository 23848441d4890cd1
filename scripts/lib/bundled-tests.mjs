import { existsSync, readFileSync, rmSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

/** Modules use these to locate their own files, so they must not point to the bundle. */
const OWN_LOCATION = /\bimport\.meta\.(?:url|dirname)\b|(?<!\.)\b__dirname\b/g

/** The packages that most tests load, which consist of 250 files. */
const INLINED =
  /^(@grpc\/.*|@peculiar\/x509|commander|grpc-health-check|pino|prom-client|protobufjs|reflect-metadata|yaml)$/

/** A static import of a file, other than for its types. */
const IMPORT = /^(?:import|export) (?!type )[^'=]*'(\.[^']+)'/gm

/** A test that imports this imports most of the source. */
const SERVER = 'src/server/node.ts'

/**
 * @typedef {object} TestBundle
 * @property {(file: string) => string} programOf
 * @property {(text: string) => string} withSourcePositions rewrites the stack traces in a program's output
 * @property {() => void} remove
 */

/**
 * Bundles each test file with its imports. A test file needs up to 700 modules, and loading them one by one costs more
 * than most tests do.
 *
 * @param {string} root
 * @param {readonly string[]} files relative to `root`
 * @returns {Promise<TestBundle | undefined>} `undefined` if a file has a syntax error or an unresolved import
 */
export async function bundleTests(root, files) {
  // Inside the repository, so that the packages are found.
  const dir = join(root, '.cache', `tests-${process.pid}`)
  const remove = () => rmSync(dir, { recursive: true, force: true })
  try {
    // Modules share a chunk only if the same tests import them. Next to the small tests, the server would have hundreds.
    const known = new Map([[join(root, SERVER), true]])
    const large = files.filter((file) => importsAny(join(root, file), known))
    await Promise.all(
      [large, files.filter((file) => !large.includes(file))].map((group) => bundle(root, group, dir)),
    )
  } catch {
    remove()
    return undefined
  }
  return { programOf: (file) => join(dir, file.replace(/\.\w+$/, '.mjs')), withSourcePositions, remove }
}

/**
 * @param {string} root
 * @param {readonly string[]} files
 * @param {string} outdir
 */
async function bundle(root, files, outdir) {
  const { build } = await import('esbuild')
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const filter = /\.(ts|mjs)$|grpc[^/\\]*[/\\].*\.js$/
  await build({
    entryPoints: files.map((file) => join(root, file)),
    outdir,
    outbase: root,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    external: Object.keys({ ...dependencies, ...devDependencies }).filter((name) => !INLINED.test(name)),
    format: 'esm',
    platform: 'node',
    target: 'es2023',
    sourcemap: 'external',
    sourcesContent: false,
    banner: { js: `const require = process.getBuiltinModule('module').createRequire(import.meta.url)` },
    logLevel: 'silent',
    plugins: [{ name: 'own-location', setup: (bundler) => bundler.onLoad({ filter }, inlineOwnLocation) }],
  })
}

/**
 * Whether loading a module also loads one that is marked in `known`.
 *
 * @param {string} file
 * @param {Map<string, boolean>} known is extended with every module that this visits
 * @returns {boolean}
 */
function importsAny(file, known) {
  if (!known.has(file) && existsSync(file)) {
    known.set(file, false)
    const imports = [...readFileSync(file, 'utf8').matchAll(IMPORT)]
    known.set(
      file,
      imports.some(([, path = '']) => importsAny(join(dirname(file), path), known)),
    )
  }
  return known.get(file) === true
}

/**
 * @param {{ path: string }} file
 * @returns {import('esbuild').OnLoadResult}
 */
function inlineOwnLocation({ path }) {
  const contents = readFileSync(path, 'utf8').replace(OWN_LOCATION, (name) =>
    JSON.stringify(name.endsWith('url') ? pathToFileURL(path).href : dirname(path)),
  )
  return { contents, loader: path.endsWith('.ts') ? 'ts' : 'js' }
}

/**
 * Source maps are read only after a failure. With `--enable-source-maps`, every test would parse them.
 *
 * @param {string} text
 */
function withSourcePositions(text) {
  return text.replaceAll(/(file:\/\/\S+\.mjs):(\d+):(\d+)/g, (position, url, line, column) => {
    const file = `${fileURLToPath(url)}.map`
    if (!existsSync(file)) return position
    const origin = new SourceMap(JSON.parse(readFileSync(file, 'utf8'))).findOrigin(
      Number(line),
      Number(column),
    )
    if (!('fileName' in origin)) return position
    return `${resolve(dirname(file), origin.fileName)}:${origin.lineNumber}:${origin.columnNumber}`
  })
}
