import { existsSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'

/**
 * Makes one file of the client library: as CommonJS for what still wants that, such as Jest below Node 24.9, and as a module
 * for `balsa-client`.
 *
 * @param {string} dist the folder of the build
 * @param {string} file
 * @param {'cjs' | 'esm'} format
 */
export async function bundleClient(dist, file, format) {
  // Not there before the packages are installed.
  const esbuild = await import('esbuild')
  await esbuild.build({
    // Names the sources in comments relative to it, so that each build makes the same file.
    absWorkingDir: dist,
    entryPoints: ['index.js'],
    outfile: file,
    bundle: true,
    platform: 'node',
    format,
    target: 'node20',
    // So that errors have the same names as elsewhere.
    keepNames: true,
    logLevel: 'error',
  })
  // Otherwise its process would run for as long as the cluster that this one may start.
  await esbuild.stop()
}

/**
 * Makes one file of what `balsa put`, `get` and the other commands of store.ts need. It is CommonJS, because `import` of
 * one of Node's own modules also loads the parts that `require` leaves until they are used.
 *
 * @param {string} dist the folder of the build
 */
export async function bundleStoreCommands(dist) {
  const esbuild = await import('esbuild')
  /** @type {import('esbuild').Plugin} */
  const withoutOtherCommands = {
    name: 'without-other-commands',
    setup: (build) =>
      build.onResolve({ filter: /commands/ }, ({ kind, importer }) =>
        kind === 'dynamic-import' && basename(importer) === 'program.js' ? { external: true } : undefined,
      ),
  }
  await esbuild.build({
    absWorkingDir: dist,
    entryPoints: ['cli/process.js'],
    outfile: 'cli/store-commands.cjs',
    bundle: true,
    packages: 'external',
    external: ['./server/node.js', './client/backup.js'],
    plugins: [withoutOtherCommands],
    platform: 'node',
    format: 'cjs',
    target: 'node20',
    keepNames: true,
    logLevel: 'error',
  })
  await esbuild.stop()
}

/**
 * Whether `bundleTypes` has run since the last build.
 * @param {string} root
 */
export function hasTypes(root) {
  return existsSync(join(root, 'dist', 'index.d.cts'))
}

/**
 * Makes one file of the declarations of the client library. Twice, because TypeScript has to be told by the name of the file
 * whether they are those of modules or of CommonJS.
 *
 * @param {string} root
 */
export async function bundleTypes(root) {
  const { generateDtsBundle } = await import('dts-bundle-generator')
  const dist = join(root, 'dist')
  const entry = { filePath: join(dist, 'index.d.ts'), output: { noBanner: true } }
  const [bundle = ''] = generateDtsBundle([entry], { preferredConfigPath: join(root, 'tsconfig.build.json') })
  // Private fields would make the types of each copy strangers to those of the others: of `balsa` and `balsa-client`, for one.
  const types = `/// <reference types="node" />\n${bundle.replaceAll(/^\s*#private;\n/gm, '')}`
  for (const name of ['index.d.ts', 'index.d.cts']) writeFileSync(join(dist, name), types)
  return true
}
