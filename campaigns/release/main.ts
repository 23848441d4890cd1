import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { Command } from 'commander'
import type { ClusterStatus } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { until } from '../../test/support/until.ts'

const ROOT = join(import.meta.dirname, '..', '..')
const RELEASE = join(ROOT, 'release')
const PREVIOUS = { commit: '20f94b7f', level: 9 }
const ARM_LIBRARIES = '/usr/aarch64-linux-gnu'

const flags = new Command('npm run campaign -- release')
  .description('Builds a release twice, and uses its files with no Node.js on the PATH. Needs Linux on x64.')
  .option('--built', 'use the release directory as it is')
  .option('--old <directory>', `a built tree of ${PREVIOUS.commit} (default: build it from Git)`, (path) =>
    resolve(path),
  )
  .parse()
  .opts<{ built?: true; old?: string }>()

const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
const executable = (arch: string): string => join(RELEASE, `balsa-${version}-linux-${arch}`)
const work = mkdtempSync(join(tmpdir(), 'balsa-artifacts-'))

/** A machine with only a shell. */
const BARE = { PATH: join(work, 'bin'), HOME: work }
mkdirSync(BARE.PATH)
symlinkSync('/bin/sh', join(BARE.PATH, 'sh'))

type Program = readonly [file: string, ...args: string[]]

async function run([file, ...args]: Program, env = process.env, cwd = work): Promise<string> {
  return (await promisify(execFile)(file, args, { env, cwd, maxBuffer: 2 ** 26, timeout: 600_000 })).stdout
}

class Background implements AsyncDisposable {
  readonly child: ChildProcess
  readonly #ended: Promise<unknown>

  constructor([file, ...args]: Program, env: NodeJS.ProcessEnv) {
    this.child = spawn(file, args, { env, cwd: work, stdio: 'ignore', timeout: 600_000 })
    this.#ended = once(this.child, 'exit')
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.child.kill()
    await this.#ended
  }
}

function statusWhen(
  balsa: (...args: string[]) => Promise<string>,
  holds: (status: ClusterStatus) => boolean,
) {
  const look = () =>
    balsa('status', '--json').then(
      (text) => {
        const status = JSON.parse(text) as ClusterStatus
        return status.nodes.every(({ health }) => health === 'serving') && holds(status) && status
      },
      () => undefined,
    )
  return until('the cluster', look, { timeoutMs: 120_000 })
}

/** A node that stores, locks, serves its console, makes a backup, and has its data after `kill -9`. */
async function useNode(name: string, program: Program, settings: NodeJS.ProcessEnv = {}): Promise<void> {
  const [client, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  const env = { ...BARE, ...settings, BALSA_ENDPOINTS: client }
  const balsa = (...args: string[]) => run([...program, '--timeout', '60s', ...args], env)
  const serve: Program = [...program, 'serve', '--data', name, '--listen', client!, '--peer-listen', peer!]
  {
    await using node = new Background(serve, env)
    const { nodes } = await statusWhen(balsa, () => true)
    assert.match(readFileSync(`/proc/${nodes[0]!.pid}/environ`, 'utf8'), /MALLOC_ARENA_MAX=2/)
    await balsa('put', 'greeting', 'hello')
    assert.equal(await balsa('lock', 'report', '--', 'sh', '-c', 'echo my turn'), 'my turn\n')
    assert.ok((await fetch(`http://${client}/console`)).ok)
    await balsa('backup', `${name}.balsa`)
    node.child.kill('SIGKILL')
  }
  await using _node = new Background(serve, env)
  assert.equal(await balsa('get', 'greeting'), 'hello\n')
}

async function useCluster(): Promise<void> {
  await using _cluster = new Background(
    [executable('x64'), 'cluster', 'start', '--dir', 'cluster', '--base-port', '0'],
    BARE,
  )
  const file = join(work, 'cluster', 'cluster.json')
  const addresses = await until(
    'its addresses',
    () =>
      (existsSync(file) && readFileSync(file, 'utf8').match(/(?<="clientAddress": ?")[^"]+/g)) || undefined,
  )
  const balsa = (...args: string[]) =>
    run([executable('x64'), ...args], { ...BARE, BALSA_ENDPOINTS: addresses.join(',') })
  const { leader, nodes } = await statusWhen(balsa, ({ nodes }) => nodes.length === 3)
  await balsa('put', 'config/color', 'blue')
  process.kill(nodes.find(({ id }) => id === leader)!.pid!, 'SIGKILL')
  assert.equal(await balsa('get', 'config/color'), 'blue\n')
  await balsa('backup', 'cluster.balsa')
  await balsa('restore', 'cluster.balsa', '--dir', 'restored')
  await balsa('certs', '--help')
}

async function refuseSharedDirectory(): Promise<void> {
  const shared = join(work, 'shared', `balsa-${process.getuid!()}`)
  mkdirSync(shared, { recursive: true })
  chmodSync(shared, 0o777)
  const env = { XDG_CACHE_HOME: join(work, 'shared'), TMPDIR: join(RELEASE, 'SHA256SUMS') }
  await assert.rejects(
    run([executable('x64'), '--version'], env),
    /only you can access[^]*Set XDG_CACHE_HOME/,
  )
  assert.deepEqual(readdirSync(shared), [])
}

async function installPackage(): Promise<void> {
  const root = join(work, 'system')
  for (const name of ['info', 'updates']) mkdirSync(join(root, 'var/lib/dpkg', name), { recursive: true })
  const dpkg = ['dpkg', `--root=${root}`, `--log=${root}/log`, '--force-depends', '--force-not-root'] as const
  await run([...dpkg, '--install', join(RELEASE, `balsa_${version}_amd64.deb`)])
  assert.match(
    readFileSync(join(root, 'usr/lib/systemd/system/balsa.service'), 'utf8'),
    /^ExecStart=\/usr\/bin\/balsa serve/m,
  )
  await useNode('deb', [join(root, 'usr/bin/balsa')])
}

async function previousRelease(): Promise<Program> {
  const tree = flags.old ?? join(work, PREVIOUS.commit)
  if (flags.old === undefined) {
    await run(
      ['git', 'archive', `--prefix=${PREVIOUS.commit}/`, '--output', `${tree}.tar`, PREVIOUS.commit],
      process.env,
      ROOT,
    )
    await run(['tar', '-xf', `${tree}.tar`])
    await run(['npm', 'run', 'build'], process.env, tree)
  }
  return [process.execPath, join(tree, 'dist', 'cli', 'main.js')]
}

/** Upgrades with the level held, rolls back, and upgrades for good, with a write after each restart. */
async function upgrade(): Promise<void> {
  const [old, current] = [await previousRelease(), [executable('x64')] as const]
  const addresses = (await reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const peers = [0, 1, 2].map((i) => `n${i}=${addresses[3 + i]}`).join(',')
  const balsa = (...args: string[]) =>
    run([...current, '--endpoints', addresses.slice(0, 3).join(','), ...args], BARE)
  const start = (i: number, program: Program, ...more: string[]) =>
    new Background(
      [
        ...program,
        'serve',
        '--id',
        `n${i}`,
        '--data',
        `upgrade-${i}`,
        '--peers',
        peers,
        '--listen',
        addresses[i]!,
        '--peer-listen',
        addresses[3 + i]!,
        ...more,
      ],
      BARE,
    )
  const reach = (level: number) =>
    statusWhen(balsa, ({ nodes }) => nodes.every(({ featureLevel }) => featureLevel === level))
  const nodes = [0, 1, 2].map((i) => start(i, old))
  let writes = 0
  const roll = async (level: number, program: Program, ...more: string[]): Promise<void> => {
    for (const i of nodes.keys()) {
      await nodes[i]![Symbol.asyncDispose]()
      nodes[i] = start(i, program, ...more)
      await statusWhen(balsa, () => true)
      await balsa('put', `written/${writes++}`, 'yes')
    }
    await reach(level)
    assert.equal(await balsa('count', 'written/'), `${writes}\n`)
  }
  try {
    await reach(PREVIOUS.level)
    await roll(PREVIOUS.level, current, '--max-feature-level', `${PREVIOUS.level}`)
    await roll(PREVIOUS.level, old)
    await roll(NEWEST_LEVEL, current)
  } finally {
    for (const node of nodes) await node[Symbol.asyncDispose]()
  }
}

async function buildTwice(): Promise<void> {
  const build = async (): Promise<string> => {
    await run(['npm', 'run', 'build', '--', '--force'], process.env, ROOT)
    await run(['npm', 'run', 'release'], process.env, ROOT)
    return readFileSync(join(RELEASE, 'SHA256SUMS'), 'utf8')
  }
  assert.equal(await build(), await build())
}

async function checkLists(): Promise<void> {
  await run(['sha256sum', '--check', 'SHA256SUMS'], process.env, RELEASE)
  const { components } = JSON.parse(readFileSync(join(RELEASE, 'sbom.cdx.json'), 'utf8')) as {
    components: { name: string }[]
  }
  for (const name of ['node', 'leveldb', 'jose', 'age-encryption', '@aws-sdk/core', 'preact'])
    assert.ok(
      components.some((each) => each.name === name),
      name,
    )
}

const hasQemu =
  existsSync('/usr/bin/qemu-aarch64-static') && existsSync(`${ARM_LIBRARIES}/lib/libstdc++.so.6`)
const STEPS: readonly (readonly [
  name: string,
  step: () => Promise<void>,
  obstacle?: string | false | undefined,
])[] = [
  ['two builds are identical', buildTwice, flags.built && '--built was given'],
  ['checksums and the bill of materials', checkLists],
  ['a node', () => useNode('x64', [executable('x64')])],
  ['a local cluster', useCluster],
  ['an unsafe directory', refuseSharedDirectory],
  ['the Debian package', installPackage],
  ['an upgrade and a rollback', upgrade],
  [
    'a node on arm64',
    // An emulated process cannot restart itself with this setting.
    () =>
      useNode('arm64', ['/usr/bin/qemu-aarch64-static', '-L', ARM_LIBRARIES, executable('arm64')], {
        MALLOC_ARENA_MAX: '2',
      }),
    !hasQemu && 'install qemu-user-static and libstdc++6-arm64-cross',
  ],
]

const counts = { passed: 0, failed: 0, skipped: 0 }
for (const [name, step, obstacle] of STEPS) {
  const error = obstacle ? undefined : await step().catch((error: Error) => error)
  const outcome = obstacle ? 'skipped' : error ? 'failed' : 'passed'
  counts[outcome]++
  if (obstacle) console.log(`######## SKIPPED: ${name} did not run: ${obstacle} ########`)
  else
    console.log(
      `${outcome}: release, ${name}${error ? `: ${error.message}` : ''} (${Math.round(process.uptime())} s)`,
    )
}
rmSync(work, { recursive: true, force: true })
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed > 0 ? 1 : 0
