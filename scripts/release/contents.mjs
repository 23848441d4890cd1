// What a release ships, and the documents that list it.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'

/** @typedef {{ name: string, version: string, license: string, text: string }} Component */

/** Discloses `withoutReplVariable` in executable.ts. */
const NODE_PEDIGREE = {
  patches: [{ type: 'unofficial' }],
  notes:
    'In the single executables, four bytes of Node.js are overwritten: the name NODE_REPL_EXTERNAL_MODULE becomes ' +
    'VOID_REPL_EXTERNAL_MODULE. The Debian packages and the image do not have this change.',
}

/** @param {string} path */
export function readJson(path) {
  return JSON.parse(readFileSync(path, 'utf8'))
}

/**
 * The directories of the packages that a production install has.
 *
 * @param {string} root
 */
function dependenciesOf(root) {
  /** @type {Record<string, { dev?: boolean }>} */
  const locked = readJson(join(root, 'package-lock.json')).packages
  return Object.keys(locked).filter(
    (path) => path !== '' && !locked[path]?.dev && existsSync(join(root, path)),
  )
}

/**
 * The directories of the dependencies, and of the packages that the bundler has inlined.
 *
 * @param {string} root
 */
export function shippedPackages(root) {
  /** @type {string[]} */
  const inlined = readJson(join(root, 'dist', 'inlined.json'))
  return [...new Set([...dependenciesOf(root), ...inlined.map((path) => path.replace(/\/$/, ''))])]
}

/**
 * The files that the program needs on one platform, relative to the root.
 *
 * @param {string} root
 * @param {string} arch
 */
export function programFiles(root, arch) {
  const isUnused =
    /\.(map|md|[cm]?ts|cc|h|gyp|proto\.txt)$|\.cache(\/|$)|\/(test|docs|deps|esnext)\/|^dist\/\.|musl/
  // The program runs the copy in its resources.
  const packages = dependenciesOf(root).filter((path) => path !== 'node_modules/@grpc/grpc-js')
  const files = ['dist', 'protos', ...packages].flatMap((directory) =>
    readdirSync(join(root, directory), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(root, join(entry.parentPath, entry.name)))
      .filter((path) => !path.includes('/node_modules/', directory.length)),
  )
  const isForOthers = (/** @type {string} */ path) =>
    /\/prebuilds\//.test(path) && !path.includes(`/linux-${arch}/`)
  return [
    'LICENSE',
    'package.json',
    ...files.filter((path) => !isUnused.test(path) && !isForOthers(path)).sort(),
  ]
}

/**
 * The dependencies, the packages that the bundler has inlined, the libraries inside LevelDB's addon, and Node.js.
 *
 * @param {string} root
 * @param {string} nodePackage
 * @returns {Component[]}
 */
export function componentsOf(root, nodePackage) {
  const packages = shippedPackages(root).map((path) => componentAt(join(root, path)))
  const unique = new Map(packages.map((each) => [`${each.name}@${each.version}`, each]))
  const native = join(root, 'node_modules', 'classic-level', 'deps')
  const libraries = ['leveldb', 'snappy'].map((name) => {
    const directory =
      readdirSync(join(native, name)).find((each) => each.startsWith(name) && !each.includes('.gyp')) ?? ''
    return {
      name,
      version: directory.slice(name.length + 1),
      license: 'BSD-3-Clause',
      text: licenseIn(join(native, name, directory)),
    }
  })
  const all = [...unique.values()].sort((a, b) =>
    `${a.name} ${a.version}` < `${b.name} ${b.version}` ? -1 : 1,
  )
  return [{ ...componentAt(nodePackage), name: 'node', license: 'MIT' }, ...libraries, ...all]
}

/** @param {string} directory @returns {Component} */
function componentAt(directory) {
  const { name, version, license } = readJson(join(directory, 'package.json'))
  return { name, version, license, text: licenseIn(directory) }
}

/** @param {string} directory */
function licenseIn(directory) {
  const file = readdirSync(directory)
    .sort()
    .find((name) => /^(licen[sc]e|copying)/i.test(name))
  return file === undefined ? '' : readFileSync(join(directory, file), 'utf8')
}

/** @param {readonly Component[]} components */
export function noticesOf(components) {
  const notices = components.map(
    ({ name, version, license, text }) => `${name} ${version} (${license})\n\n${text}`,
  )
  return ['Balsa includes this software. Copyright its authors.\n', ...notices].join(`\n${'-'.repeat(80)}\n`)
}

/**
 * A software bill of materials, in CycloneDX.
 *
 * @param {readonly Component[]} components
 * @param {string} release
 */
export function sbomOf(components, release) {
  const listed = components.map(({ name, version, license }) => {
    const kind = ['node', 'leveldb', 'snappy'].includes(name) ? 'generic' : 'npm'
    const purl = `pkg:${kind}/${name.replace('@', '%40')}${version && `@${version}`}`
    return {
      type: 'library',
      name,
      ...(version && { version }),
      purl,
      licenses: [{ expression: license }],
      ...(name === 'node' && { pedigree: NODE_PEDIGREE }),
    }
  })
  const metadata = { component: { type: 'application', name: 'balsa', version: release } }
  return `${JSON.stringify({ bomFormat: 'CycloneDX', specVersion: '1.5', version: 1, metadata, components: listed }, undefined, 2)}\n`
}
