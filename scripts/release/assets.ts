// The program as the executable's assets. At each start, Node.js indexes all assets, and it resolves modules among them
// more slowly than on a disk. So the executable gets a few bundles instead of the 1,700 files of an installation.
import { readFileSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { build, type BuildOptions, type Plugin } from 'esbuild'

/** These stay files, with their dependencies. LevelDB finds its addons by path, and the bundles share commander. */
const KEPT_PACKAGES = ['level', 'second-level', 'commander']

/** The entry point, and the module that it loads before the program. */
const FIRST_MODULES = ['dist/cli/main.js', 'dist/workarounds/descriptors.js']

const FORWARDER = `const require = process.getBuiltinModule('node:module').createRequire(import.meta.url)
export const { runProcess } = require('../cli/program.cjs')
`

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
  assets.set('dist/cli/store-commands.cjs', await bundleCommands(root, [], [onlyStoreCommands(leftOut)]))
  assets.set('dist/cli/program.cjs', await bundleCommands(root, [...leftOut].sort(), []))
  for (const path of ['dist/cli/process.js', 'dist/serve/process.js'])
    assets.set(path, Buffer.from(FORWARDER))
  return assets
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
 * @param exported modules that the other bundle may load from this one, relative to `dist/cli`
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
 * Leaves out the node and the other commands, which a `put` would have to parse. Help may still load them.
 *
 * @param leftOut receives their paths
 */
function onlyStoreCommands(leftOut: Set<string>): Plugin {
  const namespace = 'left-out'
  return {
    name: namespace,
    setup(build) {
      build.onResolve({ filter: /^\.\/commands\/|\/server\/node\.js$/ }, ({ kind, importer, path }) => {
        if (kind !== 'dynamic-import' || !['program.js', 'process.js'].includes(basename(importer))) return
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
