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
import { gzipSync } from 'node:zlib'
import { packagedPaths, writePackages } from '../lib/packages.mjs'
import { setUp } from '../lib/setup.ts'
import { assetsOf } from './assets.ts'
import { changesIn } from './changes.mjs'
import { componentsOf, noticesOf, programFiles, readJson, sbomOf } from './contents.mjs'
import { writeDebianPackage } from './debian.mjs'
import { writeExecutable } from './executable.ts'
import { SHIPPED_NODE } from './shipped-node.ts'

const ROOT = join(import.meta.dirname, '..', '..')

/** Node's names of the architectures, and Debian's. */
const ARCHITECTURES = { x64: 'amd64', arm64: 'arm64' }

const { version } = readJson(join(ROOT, 'package.json')) as { version: string }

/**
 * Writes the directory `release`.
 *
 * @returns whether it succeeded; errors have already been printed
 */
export async function writeRelease(): Promise<boolean> {
  const problem = obstacle()
  if (problem !== undefined) {
    console.error(`balsa: cannot build a release: ${problem}`)
    return false
  }
  // Compressed files depend on the version of zlib, and only the same version of Node.js can build an executable.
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
    await writeArtifacts(work, out)
    chmodSync(out, 0o755)
    rmSync(join(ROOT, 'release'), { recursive: true, force: true })
    renameSync(out, join(ROOT, 'release'))
  } finally {
    for (const directory of [work, out]) rmSync(directory, { recursive: true, force: true })
  }
  console.log(`Wrote release/:\n${readFileSync(join(ROOT, 'release', 'SHA256SUMS'), 'utf8')}`)
  return true
}

function obstacle(): string | undefined {
  if (process.platform !== 'linux' || !(process.arch in ARCHITECTURES))
    return 'it needs Linux on x64 or arm64'
  const missing = ['git', 'tar', 'dpkg-deb'].find((program) => spawnSync(program, ['--version']).status !== 0)
  if (missing !== undefined) return `install ${missing}`
  const sources = packagedPaths(ROOT).filter((path) => path !== 'dist')
  return changesIn(ROOT, sources)
}

async function writeArtifacts(work: string, out: string): Promise<void> {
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
    const node = join(nodePackage(arch), 'bin', 'node')
    console.log(`balsa: the executable for ${arch} …`)
    const executable = join(out, `balsa-${version}-linux-${arch}`)
    writeExecutable(
      { files: await assetsOf(ROOT, files), node },
      join(work, `executable-${arch}`),
      executable,
    )
    console.log(`balsa: the Debian package for ${arch} …`)
    const deb = join(out, `balsa_${version}_${debianArch}.deb`)
    writeDebianPackage({ files, node, arch: debianArch, epoch }, join(work, arch), deb)
  }
  writeImage(work, out)
  const sums = readdirSync(out)
    .sort()
    .map((name) => `${sha256(readFileSync(join(out, name)))}  ${name}\n`)
  writeFileSync(join(out, 'SHA256SUMS'), sums.join(''))
}

/**
 * Saves the Dockerfile's image, for the engine's architecture. It is the only file that is not reproducible: the engine
 * records the time in it, and the tag of its base image moves.
 */
function writeImage(work: string, out: string): void {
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

function nodePackage(arch: string): string {
  return tool(`node-linux-${arch}@${SHIPPED_NODE}`)
}

/** Installs a package that only releases need, and returns its directory. */
function tool(specifier: string): string {
  const prefix = join(ROOT, '.cache', 'tools', specifier)
  const directory = join(prefix, 'node_modules', specifier.replace(/@.*/, ''))
  if (existsSync(directory)) return directory
  console.log(`balsa: installing ${specifier} …`)
  mkdirSync(prefix, { recursive: true })
  // --force accepts a package for another architecture.
  run('npm', ['install', '--force', '--prefix', prefix, '--no-save', '--no-audit', '--no-fund', specifier])
  return directory
}

function sha256(bytes: Buffer): string {
  return createHash('sha256').update(bytes).digest('hex')
}

function run(program: string, args: string[]): Buffer {
  return execFileSync(program, args, {
    cwd: ROOT,
    stdio: 'pipe',
    maxBuffer: 2 ** 28,
  })
}
