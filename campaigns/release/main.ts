import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { Command } from 'commander'
import { quote } from '../../src/cli/input/shell-words.ts'
import { clusterFile } from '../../test/cli/support/local-cluster.ts'
import { followTutorial } from '../../test/docs/support/tutorial.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { until } from '../../test/support/until.ts'
import { requireTls13, useNodeOptions, useSystemCa } from './environment.ts'
import {
  compareStartUp,
  mountObstacle,
  onReadOnlyRoot,
  replaceExecutable,
  useCluster,
  useInlinedPackages,
} from './executable.ts'
import { imageObstacle, isImage, startEngine, useImage } from './image.ts'
import {
  Background,
  BARE,
  DEBIAN_PACKAGE,
  executable,
  installPackage,
  type Program,
  RELEASE,
  ROOT,
  run,
  statusWhen,
  succeeds,
  work,
} from './machine.ts'
import { bootObstacle } from './boot.ts'
import { buildOf } from './cluster.ts'
import { checkIntegration, lint, previousPackage } from './debian.ts'
import { replacePackage, runExecutable, runPackage, verifyUnit } from './systemd.ts'
import { buildPrevious, PREVIOUS, UNSUPPORTED } from './previous.ts'
import { rollBackAfterRotation, rollBackBeforeRotation, upgrade, upgradeUnsupported } from './upgrade.ts'

const ARM_LIBRARIES = '/usr/aarch64-linux-gnu'

/**
 * Runs a command in namespaces of its own, where the kernel passes programs for arm64 to qemu. Without that, an emulated
 * process could not start another.
 */
const EMULATOR: Program = [
  ...(['/usr/bin/unshare', '--map-root-user', '--mount', 'sh', '-ec'] as const),
  `/bin/mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
   /bin/cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
   QEMU_LD_PREFIX=${ARM_LIBRARIES} exec "$@"`,
  'sh',
]

interface Step {
  readonly name: string
  readonly title: string
  readonly run: () => Promise<unknown>
  /** Why the step cannot run here, if that is so. */
  readonly obstacle?: () => string | false | undefined
}

const STEPS: readonly Step[] = [
  {
    name: 'build',
    title: 'two builds are identical, except for the image',
    run: buildTwice,
    obstacle: () => flags.built && '--built was given',
  },
  { name: 'lists', title: 'checksums and the bill of materials', run: checkLists },
  { name: 'node', title: 'a node', run: () => useNode('x64', [executable('x64')]) },
  {
    name: 'hints',
    title: 'the commands that a local cluster prints',
    run: () => followHints('hints', executable('x64')),
  },
  {
    name: 'tutorial',
    title: 'the tutorial',
    run: () => followTutorial({ program: [executable('x64')], env: BARE }),
  },
  { name: 'options', title: "an application's NODE_OPTIONS", run: () => useNodeOptions(executable('x64')) },
  { name: 'system-ca', title: "a CA in the system's store", run: () => useSystemCa(executable('x64')) },
  { name: 'tls-1.3', title: '--tls-min-v1.3 in NODE_OPTIONS', run: () => requireTls13(executable('x64')) },
  {
    name: 'read-only',
    title: 'a node and a local cluster that can write only their data',
    run: async () => {
      await useNode('read-only', onReadOnlyRoot())
      await useCluster('read-only-cluster', onReadOnlyRoot())
    },
    obstacle: mountObstacle,
  },
  { name: 'replaced', title: 'a node whose executable is replaced', run: replaceExecutable },
  { name: 'inlined', title: 'the packages that the executable inlines', run: useInlinedPackages },
  {
    name: 'start-up',
    title: "the CPU time of short commands, and of a node's start",
    run: () => compareStartUp(flags.baseline),
  },
  { name: 'deb', title: 'the Debian package', run: usePackage },
  {
    name: 'lintian',
    title: 'lintian finds no error in it',
    run: lint,
    obstacle: () => !succeeds(['lintian', '--version']) && 'install lintian',
  },
  {
    name: 'deb-files',
    title: 'its manual page, completions, needrestart rule and version',
    run: checkIntegration,
    obstacle: () => !succeeds(['man', '--version']) && 'install man-db',
  },
  {
    name: 'unit',
    title: 'systemd-analyze accepts its unit',
    run: verifyUnit,
    obstacle: () => !succeeds(['systemd-analyze', '--version']) && 'install systemd',
  },
  {
    name: 'systemd',
    title: 'systemd runs the executable in the sandbox of the unit',
    run: () => runExecutable(flags.usr),
    obstacle: bootObstacle,
  },
  {
    name: 'deb-install',
    title: 'installation, removal and purge under systemd',
    run: () => runPackage(flags.usr),
    obstacle: bootObstacle,
  },
  {
    name: 'deb-replace',
    title: 'an upgrade and a downgrade under systemd',
    run: async () => replacePackage(flags.usr, await previousPackage(await previousTree())),
    obstacle: bootObstacle,
  },
  {
    name: 'deb-upgrade',
    title: 'an upgrade and a rollback of the Debian package, under writes, locks, jobs and crashes',
    run: async () => {
      const tree = await previousTree()
      await upgrade(buildOf(tree, await previousPackage(tree)), buildOf(ROOT, DEBIAN_PACKAGE))
    },
  },
  { name: 'image', title: 'the image', run: useImage, obstacle: imageObstacle },
  {
    name: 'upgrade',
    title: 'an upgrade and a rollback of this clone, under writes, locks, jobs and crashes',
    run: async () => upgrade(buildOf(await previousTree()), buildOf(ROOT)),
  },
  {
    name: 'rollback-new',
    title: 'a rollback of a cluster that this clone created, before its log rotates',
    run: async () => rollBackBeforeRotation(buildOf(await previousTree()), buildOf(ROOT)),
  },
  {
    name: 'rollback-rotated',
    title: 'a rollback of a cluster that this clone created, after its log has rotated',
    run: async () => rollBackAfterRotation(buildOf(await previousTree()), buildOf(ROOT)),
  },
  {
    name: 'upgrade-too-old',
    title: 'a rolling upgrade from an unsupported release loses no write, and says what to do',
    run: async () =>
      upgradeUnsupported(
        buildOf(flags.unsupported ?? (await buildPrevious(work, UNSUPPORTED))),
        buildOf(ROOT),
      ),
  },
  {
    name: 'arm64-node',
    title: 'a node on arm64',
    run: () => useNode('arm64', [...EMULATOR, executable('arm64')]),
    obstacle: emulatorObstacle,
  },
  {
    name: 'arm64-tutorial',
    title: 'the tutorial on arm64, with its local cluster',
    run: emulateTutorial,
    obstacle: emulatorObstacle,
  },
]

const command = new Command('npm run campaign -- release')
  .description('Builds a release twice, and uses its files with no Node.js on the PATH. Needs Linux on x64.')
  .option(
    '--only <steps>',
    'run these steps, separated by commas; without build, they use release/ as it is, and upgrade* and rollback* need none',
  )
  .option('--built', 'use the release directory as it is')
  .option('--old <directory>', `a built tree of ${PREVIOUS.commit} (default: build it from Git)`, (path) =>
    resolve(path),
  )
  .option(
    '--unsupported <directory>',
    `a built tree of ${UNSUPPORTED.commit} (default: build it from Git)`,
    (path) => resolve(path),
  )
  .option(
    '--baseline <program>',
    "compare the start-up with this `balsa` (default: the Debian package's)",
    (path) => resolve(path),
  )
  .option(
    '--usr <directory>',
    "boot another Debian release's /usr, to test its systemd",
    (path) => resolve(path),
    '/usr',
  )
  .addHelpText(
    'after',
    `\nSteps:\n${STEPS.map(({ name, title }) => `  ${name.padEnd(18)}${title}`).join('\n')}`,
  )
const flags = command
  .parse()
  .opts<{ only?: string; built?: true; old?: string; unsupported?: string; baseline?: string; usr: string }>()

async function previousTree(): Promise<string> {
  return (flags.old ??= await buildPrevious(work))
}

/** A node that stores, locks, serves its console and metrics, makes a backup, and has its data after `kill -9`. */
async function useNode(name: string, program: Program): Promise<void> {
  const [client, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  const env = { ...BARE, BALSA_ENDPOINTS: client }
  const balsa = (...args: string[]) => run([...program, '--timeout', '60s', ...args], env)
  const serve: Program = [...program, 'serve', '--data', name, '--listen', client!, '--peer-listen', peer!]
  {
    await using node = new Background(serve, env)
    const { nodes } = await statusWhen(balsa, () => true)
    assert.match(readFileSync(`/proc/${nodes[0]!.pid}/environ`, 'utf8'), /MALLOC_ARENA_MAX=2/)
    await balsa('put', 'greeting', 'hello')
    assert.equal(await balsa('lock', 'report', '--', 'sh', '-c', 'echo my turn'), 'my turn\n')
    for (const path of ['console', 'metrics']) assert.ok((await fetch(`http://${client}/${path}`)).ok, path)
    await balsa('backup', `${name}.balsa`)
    node.child.kill('SIGKILL')
  }
  await using _node = new Background(serve, env)
  await statusWhen(balsa, () => true)
  assert.equal(await balsa('get', 'greeting'), 'hello\n')
}

/**
 * Types the commands that a local cluster and a restore print.
 * @param typed how they should name the program
 */
async function followHints(name: string, program: string, typed = quote(program), env = BARE): Promise<void> {
  await using cluster = new Background([program, 'cluster', 'start', '--dir', name, '--base-port', '0'], env)
  const printed = (pattern: RegExp) =>
    until(`${pattern}`, () => pattern.exec(cluster.output)?.[1], { evidence: () => `\n${cluster.output}` })
  const put = await printed(/^ +(.* put greeting .*)\n/m)
  assert.ok(put.startsWith(`${typed} put `), put)
  await run(['sh', '-c', put], env)

  const planned = clusterFile(join(work, name))
  const endpoints = planned.map(({ clientAddress }) => clientAddress).join()
  const balsa = (...args: string[]) => run([program, ...args], { ...env, BALSA_ENDPOINTS: endpoints })
  const { leader, nodes } = await statusWhen(balsa, ({ nodes }) => nodes.length === 3)
  process.kill(nodes.find(({ id }) => id === leader)!.pid!, 'SIGKILL')
  assert.equal(await balsa('get', 'greeting'), 'hello\n')
  const restart = await printed(/^ +(.* serve .*)\n/m)
  assert.equal(restart, planned.find(({ id }) => id === leader)!.restartCommand)
  assert.ok(restart.startsWith(`${quote(program)} serve --id ${leader} `), restart)
  await using node = new Background(['sh', '-c', `exec ${restart}`], BARE)
  await statusWhen(balsa, ({ nodes }) => nodes.some(({ pid }) => pid === node.child.pid))
  assert.match(readFileSync(`/proc/${node.child.pid}/environ`, 'utf8'), /MALLOC_ARENA_MAX=2/)

  assert.doesNotMatch(await balsa('lock', 'serve', '--', '/usr/bin/env'), /BALSA_EXECUTABLE|MALLOC_ARENA_MAX/)

  await balsa('backup', `${name}.balsa`)
  const restore = (args: string) => run(['sh', '-c', `${typed} restore ${name}.balsa ${args} 2>&1`], env)
  const local = await restore(`--dir ${name}-restored`)
  assert.ok(local.includes(`\n  ${typed} cluster start --dir `), local)
  const single = await restore(`--node n1 --members n1 --cluster-name new --data ${name}-n1`)
  assert.ok(single.includes(`\n  ${typed} serve --id n1 `), single)
  const again = await run(['sh', '-c', `${typed} cluster start --dir ${name} 2>&1 || true`], env)
  assert.ok(again.includes(put), again)
  const file = readFileSync(join(work, `${name}-restored`, 'cluster.json'), 'utf8')
  const all = [cluster.output, node.output, local, single, again, file, await balsa('--help')].join('\n')
  assert.doesNotMatch(all, /\bnp[mx]\b|main\.js|semi-space|BALSA_EXECUTABLE/)
}

async function usePackage(): Promise<void> {
  const balsa = join(await installPackage(), 'usr/bin/balsa')
  await useNode('deb', [balsa])
  await useNodeOptions(balsa)
  await useSystemCa(balsa)
  await requireTls13(balsa)
  await followHints('deb-hints', balsa, 'balsa', { ...BARE, PATH: `${BARE.PATH}:${dirname(balsa)}` })
}

function emulatorObstacle(): string | false {
  if (!existsSync('/usr/bin/qemu-aarch64-static') || !existsSync(`${ARM_LIBRARIES}/lib/libstdc++.so.6`))
    return 'install qemu-user-static, libatomic1-arm64-cross and libstdc++6-arm64-cross'
  return (
    !succeeds([...EMULATOR, 'true']) && 'it needs user namespaces and Linux 6.7, for a private binfmt_misc'
  )
}

/** An emulated program takes many times as long, so the timeouts are longer too. */
function emulateTutorial(): Promise<void> {
  const env = { ...BARE, BALSA_ELECTION_MS: '5000' }
  const program = [...EMULATOR, executable('arm64'), '--timeout', '60s']
  return followTutorial({ program, env, timeoutMs: 300_000 })
}

async function buildTwice(): Promise<void> {
  const build = async (root: string, script: string): Promise<string[]> => {
    const output = await run(['sh', '-ec', script, ROOT], process.env, root)
    const sums = readFileSync(join(root, 'release', 'SHA256SUMS'), 'utf8').split('\n')
    assert.equal(sums.some(isImage), succeeds(['docker', 'info']))
    assert.equal(sums.some(isImage), !output.includes('the image was left out, because'))
    return sums.filter((line) => !isImage(line))
  }
  const clone = join(work, 'another clone')
  mkdirSync(clone)
  const differently = `umask 077
    git clone --quiet "$0" .
    mkdir .cache
    ln -s "$0/.cache/tools" .cache/tools
    TZ=Pacific/Kiritimati LC_ALL=tr_TR.UTF-8 npm run release`
  assert.deepEqual(await build(ROOT, 'npm run release'), await build(clone, differently))
}

async function checkLists(): Promise<void> {
  await run(['sha256sum', '--check', 'SHA256SUMS'], process.env, RELEASE)
  const listed = readFileSync(join(RELEASE, 'SHA256SUMS'), 'utf8').match(/\S+$/gm) ?? []
  assert.deepEqual([...listed, 'SHA256SUMS'].sort(), readdirSync(RELEASE).sort())
  const archive = listed.find((name) => name.startsWith('balsa-protos-'))!
  const protos = await run(['tar', '-tzf', archive], process.env, RELEASE)
  for (const path of ['api/balsa.proto', 'protos/balsa/v1/kv.proto']) assert.ok(protos.includes(path), path)
  const { components } = JSON.parse(readFileSync(join(RELEASE, 'sbom.cdx.json'), 'utf8')) as {
    components: { name: string }[]
  }
  for (const name of ['node', 'leveldb', 'jose', 'age-encryption', '@aws-sdk/core', 'preact'])
    assert.ok(
      components.some((each) => each.name === name),
      name,
    )
}

const names = flags.only?.split(',') ?? STEPS.map(({ name }) => name)
for (const name of names)
  if (!STEPS.some((step) => step.name === name)) command.error(`unknown step "${name}"; see --help`)
// Exiting runs the cleanup.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))

const counts = { passed: 0, failed: 0, skipped: 0 }
if (names.includes('image')) await startEngine()
for (const step of STEPS.filter(({ name }) => names.includes(name))) {
  const obstacle = step.obstacle?.()
  const error = obstacle
    ? undefined
    : await step.run().then(
        () => undefined,
        (error: Error) => error,
      )
  const outcome = obstacle ? 'skipped' : error ? 'failed' : 'passed'
  counts[outcome]++
  if (obstacle) console.log(`######## SKIPPED: ${step.name} did not run: ${obstacle} ########`)
  else
    console.log(
      `${outcome}: release, ${step.title}${error ? `: ${error.message}` : ''} (${Math.round(process.uptime())} s)`,
    )
}
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed > 0 ? 1 : 0
