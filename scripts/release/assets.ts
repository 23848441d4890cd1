// The program as the executable's assets. At each start, Node.js indexes all assets, and it resolves modules among them
// more slowly than on a disk. So the executable gets a few bundles instead of the 1,700 files of an installation.
import { readFileSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { build, type BuildOptions, type Plugin } from 'esbuild'

/** These stay files, with their dependencies. LevelDB finds its addon by path, and the bundles share commander. */
const KEPT_PACKAGES = ['level', 'commander']

/** The entry point, and the module that it loads before the program. */
const FIRST_MODULES = ['dist/cli/main.js', 'dist/workarounds/descriptors.js']

/** What the bundles of the store commands and of `serve` leave out, because they would have to parse it. */
const NOT_FOR_STORE = /^\.\/commands\/|\/server\/node\.js$/
const NOT_FOR_SERVE = /^\.\/commands\/(?!.*\/serve\.js$)/

/**
 * Replaces the program's modules with bundles, which `dist/cli/main.js` finds under the names that it always imports.
 *
 * @param root a built clone
 * @param files the program, by path
 */
export async function assetsOf(
  root: string,
  files: ReadonlyMap<string, Buffer>,
): Promise<Map<string, Buffer>> {
  const kept = withDependencies(root, KEPT_PACKAGES)
  const isKept = (path: string): boolean =>
    path.startsWith('node_modules/')
      ? path.endsWith('.proto') || kept.some((directory) => path.startsWith(`${directory}/`))
      : !/\.c?js$/.test(path)
  const assets = new Map(files.entries().filter(([path]) => isKept(path)))
  for (const path of FIRST_MODULES)
    assets.set(
      path,
      await bundle(root, { entryPoints: [path], format: 'esm', plugins: [ONLY_STATIC_IMPORTS] }),
    )
  const leftOut = new Set<string>()
  for (const [name, unneeded] of Object.entries({ 'store-commands': NOT_FOR_STORE, serve: NOT_FOR_SERVE }))
    assets.set(`dist/cli/${name}.cjs`, await bundleCommands(root, [], [leavingOut(unneeded, leftOut)]))
  assets.set('dist/cli/program.cjs', await bundleCommands(root, [...leftOut].sort(), []))
  assets.set('dist/cli/process.js', forwarderTo('./program.cjs'))
  assets.set('dist/serve/process.js', forwarderTo('../cli/serve.cjs'))
  return assets
}

function forwarderTo(path: string): Buffer {
  const require = "process.getBuiltinModule('node:module').createRequire(import.meta.url)"
  return Buffer.from(`export const { runProcess } = ${require}('${path}')\n`)
}

const ONLY_STATIC_IMPORTS: Plugin = {
  name: 'only-static-imports',
  setup: (build) =>
    build.onResolve({ filter: /./ }, ({ kind }) =>
      kind === 'dynamic-import' ? { external: true } : undefined,
    ),
}

/**
 * Bundles the command line as CommonJS, which evaluates a module only when a command needs it.
 *
 * @param exported modules that the other bundles may load from this one, relative to `dist/cli`
 */
function bundleCommands(root: string, exported: readonly string[], plugins: Plugin[]): Promise<Buffer> {
  const lines = [
    "exports.runProcess = require('./process.js').runProcess",
    ...exported.map((path) => `exports['${path}'] = () => require('${path}')`),
  ]
  return bundle(root, {
    stdin: { contents: lines.join('\n'), resolveDir: join(root, 'dist', 'cli') },
    format: 'cjs',
    external: KEPT_PACKAGES,
    supported: { 'dynamic-import': false },
    // The modules that read files are two levels below the root, like the bundle.
    define: { 'import.meta.url': '__url', 'import.meta.dirname': '__dirname' },
    banner: { js: `'use strict';const __url=require('node:url').pathToFileURL(__filename).href;` },
    plugins: [...plugins, withOwnDirectories(root)],
  })
}

/**
 * Leaves lazily loaded modules out of a bundle. If help needs one after all, it comes from the whole program.
 *
 * @param leftOut receives their paths
 */
function leavingOut(unneeded: RegExp, leftOut: Set<string>): Plugin {
  const namespace = 'left-out'
  return {
    name: namespace,
    setup(build) {
      build.onResolve({ filter: /./ }, ({ kind, importer, path }) => {
        if (kind !== 'dynamic-import' || !['program.js', 'process.js'].includes(basename(importer))) return
        if (!unneeded.test(path)) return
        leftOut.add(path)
        return { path, namespace }
      })
      build.onLoad({ filter: /./, namespace }, ({ path }) => ({
        contents: `module.exports = require('./program.cjs')['${path}']()`,
      }))
      build.onResolve({ filter: /./, namespace }, () => ({ external: true }))
    },
  }
}

/** Lets an inlined package find its .proto files. */
function withOwnDirectories(root: string): Plugin {
  return {
    name: 'own-directories',
    setup: (build) =>
      build.onLoad({ filter: /node_modules.*\.js$/ }, ({ path }) => ({
        contents: readFileSync(path, 'utf8').replaceAll(
          /\b__dirname\b/g,
          `(__dirname + '/../../${relative(root, dirname(path))}')`,
        ),
      })),
  }
}

async function bundle(root: string, options: BuildOptions): Promise<Buffer> {
  const { outputFiles } = await build({
    ...options,
    absWorkingDir: root,
    bundle: true,
    platform: 'node',
    // V8 keeps the source in memory, at two bytes per character if even one comment has a symbol outside Latin-1.
    // NOTICES.txt has the licenses.
    minifyWhitespace: true,
    legalComments: 'none',
    lineLimit: 200,
    logLevel: 'error',
    write: false,
  })
  return Buffer.from(outputFiles[0]!.contents)
}

/** The directories of packages and of all that they depend on. */
function withDependencies(root: string, names: readonly string[]): string[] {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')) as {
    packages: Record<string, { dependencies?: Record<string, string> }>
  }
  const found = new Set(names.map((name) => `node_modules/${name}`))
  for (const directory of found)
    for (const name of Object.keys(packages[directory]!.dependencies ?? {})) {
      const nested = `${directory}/node_modules/${name}`
      found.add(nested in packages ? nested : `node_modules/${name}`)
    }
  return [...found]
}
