import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'
import { bundleClient, hasTypes } from './bundles.ts'
import { buildProblem, commitOf, runNpm, setUp } from './setup.ts'

/** The versions that `balsa-client` accepts. `.ci/grpc-js-range` tests both ends. */
export const GRPC_JS_RANGE = '^1.14.0'

/** The pages in `balsa-client`, with their titles. All of them would not fit in its 1 MB. */
const CLIENT_PAGES = {
  'docs/client.md': 'Guide',
  'docs/transactions.md': 'Transactions and counters',
  'docs/client-reference.md': 'API reference',
  'docs/errors.md': 'Errors',
  'docs/recipes.md': 'Recipes',
  'docs/client-monitoring.md': 'Monitoring',
  'CHANGELOG.md': 'Changelog',
}

/**
 * Builds the contents of the `balsa` package. npm runs this before packing (for `npm pack` or an install from git),
 * after each `npm ci`, and for `npx` in a clone, which needs no type declarations.
 *
 * @param {string} root the clone
 * @returns {Promise<boolean>} whether it succeeded; errors have already been printed
 */
export async function prepare(root) {
  const types = process.env.npm_command !== 'exec'
  // Do not check the installed packages: a server may have pruned the dev dependencies.
  if (!buildProblem(root) && (!types || hasTypes(root))) return true
  const modules = join(root, 'node_modules')
  const isProductionInstall = existsSync(modules) && !existsSync(join(modules, 'typescript'))
  if (!(await setUp(root, { types }))) return false
  return (
    !isProductionInstall || (await runNpm(['prune', '--omit=dev', '--no-audit', '--no-fund'], root)) === 0
  )
}

/**
 * Writes the tarballs of `balsa` and `balsa-client` to `packages/`.
 *
 * @param {string} root
 * @returns {Promise<boolean>} whether it succeeded; errors have already been printed
 */
export async function writePackages(root) {
  if (!(await prepare(root))) return false
  const tarballs = join(root, 'packages')
  mkdirSync(tarballs, { recursive: true })
  const pack = ['pack', '--ignore-scripts', '--loglevel=error', '--pack-destination', tarballs]
  /** @type {((root: string, dir: string) => void | Promise<void>)[]} */
  const writers = [writeServer, writeClient]
  for (const write of writers) {
    const dir = mkdtempSync(join(tmpdir(), 'balsa-package-'))
    try {
      await write(root, dir)
      // npm records each file's mode, which depends on the umask of the checkout and of the build.
      for (const path of readdirSync(dir, { recursive: true, encoding: 'utf8' }))
        chmodSync(join(dir, path), statSync(join(dir, path)).mode & 0o100 ? 0o755 : 0o644)
      if ((await runNpm(pack, dir)) !== 0) return false
    } finally {
      rmSync(dir, { recursive: true })
    }
  }
  return true
}

/**
 * The files and directories that the `balsa` package is made from.
 *
 * @param {string} root
 */
export function packagedPaths(root) {
  /** @type {string[]} */
  const files = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).files
  return ['package.json', 'README.md', 'LICENSE', ...files.filter((path) => !path.startsWith('!'))]
}

/**
 * Writes the files of `balsa`.
 *
 * @param {string} root
 * @param {string} dir
 */
function writeServer(root, dir) {
  // npm leaves out links too.
  const filter = (/** @type {string} */ path) => !lstatSync(path).isSymbolicLink()
  for (const path of packagedPaths(root))
    cpSync(join(root, path), join(dir, path), { recursive: true, filter })
  // The build may be that of an earlier commit with the same sources.
  writeFileSync(join(dir, 'dist', 'commit'), commitOf(root))
}

/**
 * Writes the files of `balsa-client`: only the client library, which has no dependencies.
 *
 * @param {string} root
 * @param {string} dir
 */
async function writeClient(root, dir) {
  const dist = join(root, 'dist')
  const { version, license, engines, exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const manifest = {
    name: 'balsa-client',
    version,
    description: 'The client library of Balsa, a replicated key-value store.',
    license,
    type: 'module',
    engines,
    main: './dist/index.js',
    types: './dist/index.d.ts',
    typesVersions: { '*': { 'grpc-js': [exports['./grpc-js'].types] } },
    exports: { '.': exports['.'], './grpc-js': exports['./grpc-js'], './package.json': './package.json' },
    peerDependencies: { '@grpc/grpc-js': GRPC_JS_RANGE },
    peerDependenciesMeta: { '@grpc/grpc-js': { optional: true } },
  }
  writeFileSync(join(dir, 'package.json'), JSON.stringify(manifest, undefined, 2))
  copyFileSync(join(root, 'LICENSE'), join(dir, 'LICENSE'))
  const readme = readFileSync(join(root, 'README.md'), 'utf8')
  const [example = ''] = /^```ts\n[^]*?^```\n/m.exec(readme) ?? []
  const index = Object.entries(CLIENT_PAGES).map(([page, title]) => `- [${title}](${page})`)
  const intro = `${manifest.description} It runs on Node.js, Bun and Deno.
Install it from its .tgz file: packages named \`balsa\` or \`balsa-client\` on npm are not from this project.`
  writeFileSync(join(dir, 'README.md'), `# balsa-client\n\n${intro}\n\n${example}\n${index.join('\n')}\n`)

  mkdirSync(join(dir, 'dist'))
  await bundleClient(dist, join(dir, 'dist'), 'esm')
  const grpcJs = ['grpc-js.cjs', 'grpc-js.d.cts', 'grpc-js.d.ts', 'grpc-js-stack.cjs']
  for (const name of ['index.cjs', 'index.d.cts', ...grpcJs])
    copyFileSync(join(dist, name), join(dir, 'dist', name))
  // Both formats have the same declarations, and a second copy would take 7% of the package.
  writeFileSync(join(dir, 'dist', 'index.d.ts'), "export * from './index.cjs'\n")

  mkdirSync(join(dir, 'docs'))
  for (const page of Object.keys(CLIENT_PAGES))
    writeFileSync(join(dir, page), clientPage(page, readFileSync(join(root, page), 'utf8')))
}

/**
 * Keeps the latest section, so that the package does not grow with every release.
 *
 * @param {string} changelog
 */
function recentChanges(changelog) {
  const [intro, ...sections] = changelog.split(/^(?=## )/m)
  const earlier = '## Earlier releases\n\nSee `balsa/CHANGELOG.md`.\n\n'
  return [intro, sections[0], earlier, sections.at(-1)].join('')
}

/**
 * Adapts a page to `balsa-client`. A link to a file that is not in the package becomes plain text, followed by the file's path
 * in `balsa`. Table cells lose their padding, which is up to a third of a page.
 *
 * @param {string} page its path in the repository
 * @param {string} text
 */
function clientPage(page, text) {
  return (page === 'CHANGELOG.md' ? recentChanges(text) : text)
    .replaceAll(/\[([^\]]*)\]\((?!https?:)([^)#\s]+)[^)\s]*\)/g, (link, label, path) => {
      const target = posix.join(posix.dirname(page), path)
      return target in CLIENT_PAGES ? link : `${label} (\`balsa/${target}\`)`
    })
    .replaceAll(/^\|.*/gm, (row) => row.replaceAll(/ {2,}\|/g, ' |').replaceAll(/-{4,}/g, '---'))
}
