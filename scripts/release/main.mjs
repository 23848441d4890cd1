// The program behind `npm run release`.
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { crc32, gzipSync } from 'node:zlib'
import { buildSync } from 'esbuild'
import { packagedPaths, writePackages } from '../lib/packages.mjs'
import { setUp } from '../lib/setup.mjs'
import { START } from './cache.mjs'
import { changesIn } from './changes.mjs'
import { componentsOf, noticesOf, programFiles, readJson, sbomOf } from './contents.mjs'
import { writeDebianPackage } from './debian.mjs'
import { SHIPPED_NODE } from './shipped-node.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))

/** Node's names of the architectures, and Debian's. */
const ARCHITECTURES = { x64: 'amd64', arm64: 'arm64' }

/** As in launcher.sh. Balsa reads the proxy variables itself, and accepts values with which Node would not start. */
const NODE_FLAGS = ['--max-semi-space-size=8', '--no-use-env-proxy']

const { version } = readJson(join(ROOT, 'package.json'))

/**
 * Writes the directory `release`.
 *
 * @returns {Promise<boolean>} whether it succeeded; errors have already been printed
 */
export async function writeRelease() {
  const problem = obstacle()
  if (problem !== undefined) {
    console.error(`balsa: cannot build a release: ${problem}`)
    return false
  }
  // Compressed files depend on the version of zlib.
  const node = realpathSync(join(nodePackage(process.arch), 'bin', 'node'))
  if (process.execPath !== node)
    return (
      spawnSync(node, [join(ROOT, 'scripts', 'bootstrap.mjs'), 'release'], { stdio: 'inherit' }).status === 0
    )
  // An existing build may name an earlier commit, or come from earlier build scripts.
  if (!(await setUp(ROOT, { rebuild: true })) || !(await writePackages(ROOT))) return false
  const work = mkdtempSync(join(tmpdir(), 'balsa-release-'))
  mkdirSync(join(ROOT, '.cache'), { recursive: true })
  const out = mkdtempSync(join(ROOT, '.cache', 'release-'))
  try {
    process.umask(0o022)
    writeArtifacts(work, out)
    chmodSync(out, 0o755)
    rmSync(join(ROOT, 'release'), { recursive: true, force: true })
    renameSync(out, join(ROOT, 'release'))
  } finally {
    for (const directory of [work, out]) rmSync(directory, { recursive: true, force: true })
  }
  console.log(`Wrote release/:\n${readFileSync(join(ROOT, 'release', 'SHA256SUMS'), 'utf8')}`)
  return true
}

function obstacle() {
  if (process.platform !== 'linux' || !(process.arch in ARCHITECTURES))
    return 'it needs Linux on x64 or arm64'
  const missing = ['git', 'tar', 'dpkg-deb'].find((program) => spawnSync(program, ['--version']).status !== 0)
  if (missing !== undefined) return `install ${missing}`
  const sources = packagedPaths(ROOT).filter((path) => path !== 'dist')
  return changesIn(ROOT, sources)
}

/** @param {string} work @param {string} out */
function writeArtifacts(work, out) {
  const epoch = run('git', ['log', '-1', '--no-show-signature', '--format=%ct']).toString().trim()
  for (const name of ['balsa', 'balsa-client'])
    copyFileSync(join(ROOT, 'packages', `${name}-${version}.tgz`), join(out, `${name}-${version}.tgz`))
  const fixed = [
    '--format=gnu',
    '--sort=name',
    `--mtime=@${epoch}`,
    '--owner=0',
    '--group=0',
    '--numeric-owner',
    '--mode=u=rwX,go=rX,a-s',
  ]
  const chart = run('tar', [...fixed, '-cf', '-', '-C', 'deploy/helm', 'balsa'])
  writeFileSync(join(out, `balsa-chart-${version}.tgz`), gzipSync(chart))
  const protos = run('tar', [
    ...fixed,
    '-cf',
    '-',
    `--transform=s,^,balsa-protos-${version}/,`,
    'LICENSE',
    'api',
    'protos',
  ])
  writeFileSync(join(out, `balsa-protos-${version}.tar.gz`), gzipSync(protos))
  const components = componentsOf(ROOT, nodePackage(process.arch))
  const notices = noticesOf(components)
  writeFileSync(join(out, 'NOTICES.txt'), notices)
  writeFileSync(join(out, 'sbom.cdx.json'), sbomOf(components, version))
  for (const [arch, debianArch] of Object.entries(ARCHITECTURES)) {
    const files = new Map(programFiles(ROOT, arch).map((path) => [path, readFileSync(join(ROOT, path))]))
    files.set('NOTICES.txt', Buffer.from(notices))
    console.log(`balsa: the executable for ${arch} …`)
    writeExecutable(files, arch, work, join(out, `balsa-${version}-linux-${arch}`))
    console.log(`balsa: the Debian package for ${arch} …`)
    const node = join(nodePackage(arch), 'bin', 'node')
    const deb = join(out, `balsa_${version}_${debianArch}.deb`)
    writeDebianPackage({ files, node, arch: debianArch, epoch }, join(work, arch), deb)
  }
  writeImage(work, out)
  const sums = readdirSync(out)
    .sort()
    .map((name) => `${sha256(readFileSync(join(out, name)))}  ${name}\n`)
  writeFileSync(join(out, 'SHA256SUMS'), sums.join(''))
}

/** @param {ReadonlyMap<string, Buffer>} program @param {string} arch @param {string} work @param {string} target */
function writeExecutable(program, arch, work, target) {
  // Only a file can import ES modules.
  const files = new Map([[START, Buffer.from("import('./dist/cli/main.js')\n")], ...program])
  const content = gzipSync(Buffer.concat([...files.values()]))
  const list = Array.from(files, ([path, bytes]) => [path, bytes.length, crc32(bytes)])
  const hash = sha256(Buffer.concat([content, Buffer.from(JSON.stringify(list))]))
  const assets = { content, index: JSON.stringify({ id: `${version}-${hash.slice(0, 16)}`, files: list }) }
  for (const [name, bytes] of Object.entries(assets)) writeFileSync(join(work, name), bytes)
  buildSync({
    absWorkingDir: ROOT,
    entryPoints: ['scripts/release/launcher.mjs'],
    outfile: join(work, 'balsa.cjs'),
    bundle: true,
    platform: 'node',
  })
  const config = {
    ...{
      main: 'balsa.cjs',
      output: target,
      executable: 'node',
      disableExperimentalSEAWarning: true,
      execArgv: NODE_FLAGS,
    },
    // Ignores NODE_OPTIONS; see node-options.mjs.
    execArgvExtension: 'none',
    assets: Object.fromEntries(Object.keys(assets).map((name) => [name, name])),
  }
  writeFileSync(join(work, 'sea.json'), JSON.stringify(config))
  writeFileSync(join(work, 'node'), withoutReplVariable(readFileSync(join(nodePackage(arch), 'bin', 'node'))))
  run(join(nodePackage(process.arch), 'bin', 'node'), ['--build-sea', 'sea.json'], work)
  chmodSync(target, 0o755)
}

/**
 * A Node.js that ignores NODE_OPTIONS refuses to start if this variable is set, and no flag changes that. The executable
 * has no REPL, so it gets to look for a name that nobody sets.
 *
 * @param {Buffer} node the binary, which is modified
 */
function withoutReplVariable(node) {
  const offset = node.indexOf('\0NODE_REPL_EXTERNAL_MODULE\0')
  if (offset < 0) throw new Error(`Node.js ${SHIPPED_NODE} does not read NODE_REPL_EXTERNAL_MODULE`)
  node.write('\0VOID', offset)
  return node
}

/**
 * Saves the Dockerfile's image, for the engine's architecture. It is the only file that is not reproducible: the engine
 * records the time in it, and the tag of its base image moves.
 *
 * @param {string} work @param {string} out
 */
function writeImage(work, out) {
  const { error, status } = spawnSync('docker', ['info'], { stdio: 'ignore' })
  if (status !== 0) {
    const reason = error ? 'Docker is not installed' : '`docker info` cannot reach an engine'
    return console.log(`balsa: the image was left out, because ${reason}`)
  }
  console.log('balsa: the image, whose checksum can differ between builds …')
  const tag = `balsa:${version}`
  const commit = readFileSync(join(ROOT, 'dist', 'commit'), 'utf8').trim()
  run('docker', ['build', '--build-arg', `COMMIT=${commit}`, '--tag', tag, '.'])
  const arch = run('docker', ['image', 'inspect', '--format', '{{.Architecture}}', tag]).toString().trim()
  const saved = join(work, 'image.tar')
  run('docker', ['save', '--output', saved, tag])
  writeFileSync(
    join(out, `balsa-image-${version}-${arch}.tar.gz`),
    gzipSync(readFileSync(saved), { level: 3 }),
  )
}

/** @param {string} arch */
function nodePackage(arch) {
  return tool(`node-linux-${arch}@${SHIPPED_NODE}`)
}

/**
 * Installs a package that only releases need, and returns its directory.
 *
 * @param {string} specifier
 */
function tool(specifier) {
  const prefix = join(ROOT, '.cache', 'tools', specifier)
  const directory = join(prefix, 'node_modules', specifier.replace(/@.*/, ''))
  if (existsSync(directory)) return directory
  console.log(`balsa: installing ${specifier} …`)
  mkdirSync(prefix, { recursive: true })
  // --force accepts a package for another architecture.
  run('npm', ['install', '--force', '--prefix', prefix, '--no-save', '--no-audit', '--no-fund', specifier])
  return directory
}

/** @param {Buffer} bytes */
function sha256(bytes) {
  return createHash('sha256').update(bytes).digest('hex')
}

/** @param {string} program @param {string[]} args */
function run(program, args, cwd = ROOT) {
  return execFileSync(program, args, {
    cwd,
    stdio: 'pipe',
    maxBuffer: 2 ** 28,
  })
}
