// Runs the README's two commands on the least that a newcomer may have: a checkout with core.autocrlf=true and no .git,
// a PATH with only node, npm and sh, a user who is not root, and paths with spaces and a non-ASCII letter. As on macOS,
// the temporary directory is behind a symbolic link. `npm start` keeps running, on its usual ports, during `npm test`.
import { execFileSync, spawn, type SpawnOptionsWithoutStdio } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import { convertProcessSignalToExitCode } from 'node:util'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Command } from 'commander'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { needs } from '../../test/support/needs.ts'
import { INSTALL_MS, type User } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'

const command = new Command('npm run campaign -- bare-machine')
  .description('Run "npm start" and "npm test" for the last commit, with nothing but Node.js, npm and sh.')
  .argument('[paths...]', 'run only these tests')
  .parse()
const { skip } = needs('posix', 'clone')
if (skip) command.error(`this campaign ${skip}`)
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => process.exit(convertProcessSignalToExitCode(signal)))

const machine = prepareMachine()
const cluster = npm('start')
await until('the cluster', () => /is ready/.test(cluster.lines.join()) || !cluster.isRunning(), {
  timeoutMs: INSTALL_MS,
})
if (!cluster.isRunning()) command.error('failed: npm start did not start a cluster; see its output above')
const tests = npm('test', '--', ...command.args)
process.exitCode = (await tests.closed)[0] ?? 1
if (!cluster.isRunning()) command.error('failed: npm start exited during the tests')
cluster.stop()
await cluster.closed
// The cluster has printed more since, but the counts must be the last line.
const counts = tests.lines.findLast((line) => /^\d+ passed, /.test(line))
if (counts !== undefined) console.log(counts)

function prepareMachine(): SpawnOptionsWithoutStdio {
  const base = temporaryDirectory()
  const home = join(base, 'Zoë Smith')
  const cwd = join(home, 'my balsa')
  output('git', 'clone', '--quiet', '--no-hardlinks', '--config', 'core.autocrlf=true', ROOT, cwd)
  rmSync(join(cwd, '.git'), { recursive: true })

  // These are copies because the originals may be in a home directory that the user cannot read.
  const bin = join(home, 'bin')
  cpSync(process.execPath, join(bin, 'node'))
  const npmPackage = join(realpathSync(output('sh', '-c', 'command -v npm')), '../..')
  cpSync(npmPackage, join(home, 'npm'), { recursive: true })
  symlinkSync('../npm/bin/npm-cli.js', join(bin, 'npm'))
  symlinkSync('/bin/sh', join(bin, 'sh'))

  mkdirSync(join(home, 'private'))
  symlinkSync('private', join(home, 'tmp'))
  const network = Object.entries(process.env).filter(([name]) => /_proxy$|^NODE_EXTRA_CA_CERTS$/i.test(name))
  const env = {
    ...Object.fromEntries(network),
    npm_config_registry: output('npm', 'config', 'get', 'registry'),
    HOME: home,
    PATH: bin,
    TMPDIR: join(home, 'tmp'),
  }
  return { cwd, env, ...(process.geteuid?.() === 0 && giveToNobody(base)) }
}

function giveToNobody(directory: string): User {
  const user = { uid: Number(output('id', '-u', 'nobody')), gid: Number(output('id', '-g', 'nobody')) }
  output('chown', '-hR', `${user.uid}:${user.gid}`, directory)
  return user
}

function output(program: string, ...args: string[]): string {
  return execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe' }).trim()
}

/** Starts npm in a process group of its own, so that `stop` acts like Ctrl-C. */
function npm(...args: string[]) {
  const child = spawn('npm', args, { ...machine, detached: true })
  const lines: string[] = []
  for (const input of [child.stdout, child.stderr]) {
    createInterface({ input }).on('line', (line) => {
      lines.push(line)
      console.log(line)
    })
  }
  const isRunning = () => child.exitCode === null && child.signalCode === null
  const stop = () => {
    if (isRunning()) process.kill(-child.pid!, 'SIGINT')
  }
  process.prependListener('exit', stop)
  return { lines, isRunning, stop, closed: once(child, 'close') as Promise<[number | null]> }
}
