import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join, posix } from 'node:path'
import { gzipSync } from 'node:zlib'
import type { BuildOptions, BuildResult, Metafile, OnLoadResult, Plugin } from 'esbuild'

/**
 * This module imports devDependencies, of which it uses a small fraction. That fraction is inlined. A node imports it at
 * startup, and only if tracing is on.
 */
const TRACING = './telemetry/tracing/open-telemetry.js'

/** The same as `engines` in package.json. */
const TARGET = 'node26.15'

/** Unused code can be dropped only from ES modules. */
const PREFER_ES_MODULES = { mainFields: ['module', 'main'], conditions: ['module'] }

/**
 * Compiles each source file to JavaScript. It only strips the types; `npm run verify` checks them.
 *
 * @returns whether it succeeded; errors have already been printed
 */
export async function compile(root: string, dist: string, { sourcemap = true } = {}): Promise<boolean> {
  const esbuild = await import('esbuild')
  const files = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' }).filter(
    (file) => /(?<!\.d)\.ts$/.test(file) && !file.startsWith(join('console', 'ui')),
  )
  const withJsImports = ({ path }: { path: string }): OnLoadResult => ({
    contents: readFileSync(path, 'utf8').replaceAll(/((?:from |import[ (]\s*)'\.[^']*)\.ts'/g, "$1.js'"),
    loader: 'ts',
  })
  try {
    await esbuild.build({
      absWorkingDir: root,
      entryPoints: files.map((file) => join('src', file)),
      outdir: dist,
      outbase: 'src',
      target: TARGET,
      platform: 'node',
      sourcemap,
      sourcesContent: false,
      logLevel: 'error',
      plugins: [{ name: 'js-imports', setup: (build) => build.onLoad({ filter: /\.ts$/ }, withJsImports) }],
    })
    return true
  } catch {
    return false
  } finally {
    await esbuild.stop()
  }
}

/** Adds what the `balsa` command needs besides the compiler's output. */
export async function bundleProgram(dist: string): Promise<void> {
  const inlined = [
    ...(await inlinePackages(dist, TRACING)),
    ...(await inlinePackages(dist, './cli/certs/x509.js')),
    ...(await bundlePackages(dist)),
    ...(await bundleConsole(dist)),
  ]
  await bundleProtos(dist)
  await bundleStoreCommands(dist)
  await bundleServe(dist)
  // For the release's bill of materials.
  writeFileSync(join(dist, 'inlined.json'), JSON.stringify([...new Set(inlined)].sort()))
  chmodSync(join(dist, 'cli', 'main.js'), 0o755)
}

/** Inlines the packages that a module imports, and writes their licenses next to it. */
async function inlinePackages(dist: string, file: string): Promise<string[]> {
  const licenseFile = file.replace(/\.js$/, '.LICENSE.txt')
  const { metafile } = await bundle(dist, {
    entryPoints: [file],
    outfile: file,
    allowOverwrite: true,
    format: 'esm',
    ...PREFER_ES_MODULES,
    metafile: true,
    banner: {
      js: `// Includes other packages: see ${basename(licenseFile)}.
const require = process.getBuiltinModule('node:module').createRequire(import.meta.url)`,
    },
    plugins: [
      sharedGrpc(file),
      {
        name: 'only-packages',
        setup: (build) =>
          build.onResolve({ filter: /^\./ }, ({ importer, kind }) =>
            kind !== 'entry-point' && importer.endsWith(join(file)) ? { external: true } : undefined,
          ),
      },
    ],
  })
  rmSync(join(dist, `${file}.map`), { force: true })
  return writeLicenses(dist, licenseFile, packagesIn(metafile))
}

/**
 * Gives inlined packages the copy of grpc-js that the rest of a node uses.
 *
 * @param file the bundle, relative to the build directory
 */
function sharedGrpc(file: string): Plugin {
  const namespace = 'shared-grpc'
  const loader = posix.relative(posix.dirname(file), 'workarounds/load-package.js')
  const contents = `import { loadPackage } from '${loader}'\nmodule.exports = loadPackage('grpc')`
  return {
    name: namespace,
    setup(build) {
      build.onResolve({ filter: /^@grpc\/grpc-js$/ }, () => ({ path: 'grpc', namespace }))
      build.onResolve({ filter: /./, namespace }, () => ({ external: true }))
      build.onLoad({ filter: /./, namespace }, () => ({ contents }))
      // The exporter makes its own `require`, whose calls esbuild cannot see.
      build.onLoad({ filter: /otlp-grpc-exporter-base.*\.mjs$/ }, ({ path }) => ({
        contents: readFileSync(path, 'utf8').replaceAll('(/* @__PURE__ */ __require())(', 'require('),
      }))
    },
  }
}

/** Turns each module in `resources/packages` into a resource that needs only Node's built-in modules. */
async function bundlePackages(dist: string): Promise<string[]> {
  const directory = join(dist, 'resources', 'packages')
  const { metafile, outputFiles = [] } = await bundle(dist, {
    entryPoints: ['resources/packages/*.js'],
    outdir: directory,
    outExtension: { '.js': '.cjs' },
    format: 'cjs',
    ...PREFER_ES_MODULES,
    // The proxy agent loads `kerberos` only for an option that is not used.
    external: ['kerberos'],
    supported: { 'dynamic-import': false },
    minifyWhitespace: true,
    lineLimit: 200,
    metafile: true,
    write: false,
  })
  rmSync(directory, { recursive: true })
  for (const { path, contents } of outputFiles) writeResource(dist, basename(path), contents)
  return writeLicenses(dist, 'resources/LICENSE.txt', packagesIn(metafile))
}

/**
 * Collects the .proto files for gRPC reflection, by their import names.
 *
 * @param dist the build directory, next to `protos`
 */
async function bundleProtos(dist: string): Promise<void> {
  const directory = join(dist, '..', 'protos')
  const { protoPath } = await import('grpc-health-check')
  const texts: Record<string, string> = { 'grpc/health/v1/health.proto': readFileSync(protoPath, 'utf8') }
  for (const file of readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort())
    if (file.endsWith('.proto'))
      texts[file.replaceAll('\\', '/')] = readFileSync(join(directory, file), 'utf8')
  writeResource(dist, 'protos.json', JSON.stringify(texts))
}

/** Writes a file for src/resources/files.ts. */
function writeResource(dist: string, name: string, content: string | Uint8Array): void {
  writeFileSync(join(dist, 'resources', `${name}.gz`), gzipSync(content, { level: 9 }))
}

/** Writes the licenses of inlined packages to a file, and returns the packages. */
function writeLicenses(dist: string, licenseFile: string, packages: string[]): string[] {
  const licenses: Map<string, string[]> = new Map()
  for (const directory of packages) {
    const path = join(dist, '..', directory)
    const { name, version, license } = JSON.parse(readFileSync(join(path, 'package.json'), 'utf8')) as Record<
      string,
      string
    >
    const own = readdirSync(path).find((it) => /^licen[sc]e/i.test(it))
    const text = own ? readFileSync(join(path, own), 'utf8') : `License: ${license}\n`
    licenses.set(text, [...(licenses.get(text) ?? []), `${name} ${version}`])
  }
  const notices = Array.from(licenses, ([text, names]) => `${names.join('\n')}\n\n${text}`)
  const heading = 'The files in this directory include these packages. Copyright their authors.'
  writeFileSync(join(dist, licenseFile), [heading, ...notices].join('\n\n'))
  return packages
}

/** The directories of the packages in a bundle, relative to the clone. */
function packagesIn(metafile: Metafile | undefined): string[] {
  const inputs = Object.keys(metafile?.inputs ?? {})
  return [
    ...new Set(inputs.flatMap((path) => /(?:node_modules\/(?:@[^/]+\/)?[^/]+\/)+/.exec(path) ?? [])),
  ].sort()
}

/**
 * Bundles the client library: as CommonJS for tools that still need it, such as Jest, or as an ES
 * module for `balsa-client`.
 *
 * @param dist the build directory
 */
export async function bundleClient(dist: string, outdir: string, format: 'cjs' | 'esm'): Promise<void> {
  const extension = format === 'cjs' ? 'cjs' : 'js'
  // Compacted to keep `balsa-client` under 1 MB. The ES module, which most programs load, keeps its identifiers.
  const compact = { minifyWhitespace: true, minifyIdentifiers: format === 'cjs', lineLimit: 200 }
  const output = { outdir, outExtension: { '.js': `.${extension}` }, format }
  await bundle(dist, { entryPoints: ['index.js'], ...output, minifySyntax: true, ...compact })
  await bundle(dist, {
    entryPoints: ['grpc-js.js'],
    ...output,
    plugins: [
      external(/^\.\/index\.js$/, `./index.${extension}`),
      external(/grpc-js-stack/, './grpc-js-stack.cjs'),
    ],
  })
}

/** Bundles the library's adapter for grpc-js, which both formats share. */
export async function bundleGrpcJsStack(dist: string): Promise<void> {
  const path = join(import.meta.dirname, 'peer-grpc.cjs')
  await bundle(dist, {
    entryPoints: ['client/network/grpc-js-stack.js'],
    outfile: 'grpc-js-stack.cjs',
    format: 'cjs',
    minify: true,
    lineLimit: 200,
    plugins: [
      {
        name: 'peer-grpc',
        setup: (build) =>
          build.onResolve({ filter: /^@grpc\/grpc-js/ }, ({ importer }) =>
            importer === path ? { external: true } : { path },
          ),
      },
    ],
  })
}

/** Leaves a module out of a bundle, which imports `path` instead. */
function external(filter: RegExp, path: string): Plugin {
  return { name: path, setup: (build) => build.onResolve({ filter }, () => ({ path, external: true })) }
}

/**
 * Bundles both halves of `balsa/testing`. The nodes' worker thread starts 250 ms faster from a single file. The
 * test-side half becomes CommonJS for Jest, and shares the client library with `require('balsa')`.
 */
export async function bundleTesting(dist: string): Promise<void> {
  await bundle(dist, {
    entryPoints: ['testing/host.js'],
    outfile: 'testing/host.bundle.js',
    format: 'esm',
    packages: 'external',
    external: [TRACING],
  })
  await bundle(dist, {
    entryPoints: ['testing/index.js'],
    outfile: 'testing/index.cjs',
    format: 'cjs',
    define: { 'import.meta.dirname': '__dirname' },
    plugins: [external(/^\.\.\/index\.js$/, '../index.cjs')],
  })
}

async function bundle(dist: string, options: BuildOptions): Promise<BuildResult> {
  // Imported lazily, because packages may not be installed yet.
  const esbuild = await import('esbuild')
  const result = await esbuild.build({
    // Keeps source paths in comments relative, so that builds are reproducible.
    absWorkingDir: dist,
    // Preserves the names of error classes.
    keepNames: true,
    ...options,
    bundle: true,
    platform: 'node',
    target: TARGET,
    logLevel: 'error',
  })
  // Otherwise the esbuild process would stay alive as long as any cluster that this process starts.
  await esbuild.stop()
  return result
}

/**
 * Bundles what `balsa put`, `get` and the other commands in store.ts need. It is CommonJS, because importing a built-in
 * module also loads the parts that `require` loads lazily.
 *
 * @param dist the build directory
 */
async function bundleStoreCommands(dist: string): Promise<void> {
  await bundle(dist, {
    entryPoints: ['cli/process.js'],
    outfile: 'cli/store-commands.cjs',
    format: 'cjs',
    packages: 'external',
    external: ['./server/node.js', './client/admin/backup.js'],
    plugins: [withoutCommands()],
    // `import()` would load those parts too.
    supported: { 'dynamic-import': false },
  })
}

/**
 * Bundles `balsa serve`. The other commands and tracing stay in separate files.
 *
 * @param dist the build directory
 */
async function bundleServe(dist: string): Promise<void> {
  await bundle(dist, {
    entryPoints: ['cli/process.js'],
    outdir: 'serve',
    format: 'esm',
    splitting: true,
    // It would add a call to the creation of every closure.
    keepNames: false,
    // V8 keeps the source in memory, at two bytes per character if even one comment has a symbol outside Latin-1.
    minifyWhitespace: true,
    lineLimit: 200,
    packages: 'external',
    plugins: [withoutCommands('serve')],
  })
}

/** Leaves the lazily loaded commands out of a bundle. */
function withoutCommands(except?: string): Plugin {
  return {
    name: 'without-commands',
    setup: (build) =>
      build.onResolve({ filter: /commands/ }, ({ kind, importer, path }) =>
        kind === 'dynamic-import' && basename(importer) === 'program.js' && basename(path, '.js') !== except
          ? { path: posix.join('../cli', path), external: true }
          : undefined,
      ),
  }
}

/**
 * Bundles the console's front end: one script, one stylesheet, the page and its icon.
 *
 * @param dist the build directory, next to `src`
 */
async function bundleConsole(dist: string): Promise<string[]> {
  const esbuild = await import('esbuild')
  const { metafile, outputFiles } = await esbuild.build({
    metafile: true,
    write: false,
    absWorkingDir: join(dist, '..', 'src', 'console', 'ui'),
    entryPoints: ['main.tsx', 'index.html', 'icon.svg'],
    loader: { '.html': 'copy', '.svg': 'copy' },
    outdir: join(dist, 'resources'),
    bundle: true,
    minify: true,
    target: 'es2023',
    logLevel: 'error',
  })
  await esbuild.stop()
  for (const { path, contents } of outputFiles) writeResource(dist, basename(path), contents)
  return packagesIn(metafile)
}

/** Whether `bundleTypes` has run since the last build. */
export function hasTypes(root: string): boolean {
  return existsSync(join(root, 'dist', 'index.d.cts'))
}

/**
 * Bundles the client library's type declarations. Writes two copies, because TypeScript uses the file extension to tell
 * ES modules from CommonJS.
 */
export async function bundleTypes(root: string): Promise<boolean> {
  const { generateDtsBundle } = await import('dts-bundle-generator')
  const dist = join(root, 'dist')
  const entry = {
    filePath: join(dist, 'index.d.ts'),
    output: { noBanner: true, exportReferencedTypes: true },
  }
  const [joined = ''] = generateDtsBundle([entry], { preferredConfigPath: join(root, 'tsconfig.build.json') })
  // Private fields would make copies of the types incompatible, such as those in `balsa` and `balsa-client`.
  const types = `/// <reference types="node" />\n${joined.replaceAll(/^\s*#private;\n/gm, '')}`
  const testing = readFileSync(join(dist, 'testing', 'index.d.ts'), 'utf8')
  writeFileSync(join(dist, 'testing', 'index.d.cts'), testing.replace('../index.ts', '../index.cjs'))
  writeFileSync(join(dist, 'grpc-js.d.ts'), "export * from './index.js'\n")
  writeFileSync(join(dist, 'grpc-js.d.cts'), "export * from './index.cjs'\n")
  for (const name of ['index.d.ts', 'index.d.cts']) writeFileSync(join(dist, name), types)
  return true
}
