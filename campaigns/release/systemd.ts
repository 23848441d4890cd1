// The unit in the Debian package, under a real systemd.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { until } from '../../test/support/until.ts'
import { executable, installPackage, run, statusWhen, succeeds } from './machine.ts'

const UNSHARE = [
  'unshare',
  '--mount',
  '--pid',
  '--net',
  '--uts',
  '--ipc',
  '--cgroup',
  '--kill-child',
] as const

export async function verifyUnit(): Promise<void> {
  const root = await installPackage()
  const units = join(root, 'usr/lib/systemd/system')
  writeFileSync(join(units, 'sysinit.target'), '[Unit]\n')
  // It only warns about a setting that it ignores.
  const warnings = await run(['sh', '-c', 'systemd-analyze verify --root="$0" balsa.service 2>&1', root])
  const hasBackoff = Number(/\d+/.exec(await run(['systemd-analyze', '--version']))) >= 254
  assert.equal(hasBackoff ? warnings : warnings.replaceAll(/.*'Restart(Steps|MaxDelaySec)'.*\n/g, ''), '')
}

/** This process's directory in the cgroup v2 hierarchy. */
function ownCgroup(): string | undefined {
  const mount = /^\S+ (\S+) cgroup2 rw/m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1]
  const path = /^0::(.*)/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1]
  return mount && path && join(mount, path)
}

export function bootObstacle(): string | false {
  if (!existsSync('/usr/lib/systemd/systemd')) return 'install systemd'
  return !(succeeds([...UNSHARE, 'true']) && ownCgroup()) && 'it needs root, namespaces and cgroup v2'
}

/** Follows docs/releases.md, and then changes ExecStart to the single executable. */
export async function runUnit(): Promise<void> {
  const root = await installPackage()
  mkdirSync(join(root, 'usr/local/bin'), { recursive: true })
  copyFileSync(executable('x64'), join(root, 'usr/local/bin/balsa'))
  await using machine = await boot(root)
  const { inside, write } = machine
  const balsa = (...args: string[]) => inside('/usr/bin/balsa', ...args)
  const example = await inside('cat', '/usr/share/doc/balsa/node.json')
  const config = JSON.parse(example.replaceAll('10.0.0.1', '127.0.0.1')) as object
  write('etc/balsa/node.json', JSON.stringify({ ...config, peers: { n1: '127.0.0.1:8001' } }))
  write('etc/systemd/system/balsa.service.d/log.conf', '[Service]\nStandardOutput=append:/run/balsa.log\n')

  /** Waits for a node other than the previous one, and checks its sandbox. */
  const serving = async (previous?: number): Promise<number> => {
    const { nodes } = await statusWhen(balsa, ({ nodes }) => nodes[0]!.pid !== previous).catch(async () =>
      assert.fail(await inside('sh', '-c', 'systemctl status balsa; cat /run/balsa.log')),
    )
    const pid = nodes[0]!.pid!
    const read = (name: string) => inside('cat', `/proc/${pid}/${name}`)
    assert.equal(await inside('systemctl', 'show', '--value', '--property=MainPID', 'balsa'), `${pid}\n`)
    assert.match(await read('status'), /^Uid:\t[1-9][^]*^CapBnd:\t0+$[^]*^NoNewPrivs:\t1\nSeccomp:\t2/m)
    assert.match(await read('mounts'), /^\S+ \/ \S+ ro,/m)
    assert.match(await read('environ'), /MALLOC_ARENA_MAX=2/)
    return pid
  }
  await inside('systemctl', 'enable', '--now', 'balsa')
  const first = await serving()
  await balsa('put', 'greeting', 'hello')
  await inside('sh', '-c', `kill -9 ${first}`)
  const second = await serving(first)
  assert.equal(await balsa('get', 'greeting'), 'hello\n')

  // The unit's comment has these lines.
  const unit = await inside('cat', '/usr/lib/systemd/system/balsa.service')
  const cache = unit.match(/(?<=^#)\w+=.*\n/gm)!.join('')
  const start = 'ExecStart=\nExecStart=/usr/local/bin/balsa serve --config /etc/balsa/node.json\n'
  let previous = second
  for (const [settings, directory] of [
    ['', '/tmp/'],
    [cache, '/var/cache/'],
  ]) {
    write('etc/systemd/system/balsa.service.d/executable.conf', `[Service]\n${start}${settings}`)
    await inside('sh', '-c', 'systemctl daemon-reload && systemctl restart balsa')
    previous = await serving(previous)
    assert.match(await inside('cat', `/proc/${previous}/maps`), new RegExp(` ${directory}\\S+\\.node$`, 'm'))
    await balsa('put', 'directory', directory!)
    assert.equal(await balsa('get', 'greeting'), 'hello\n')
  }
  await inside('systemctl', 'stop', 'balsa')
  assert.equal(await inside('systemctl', 'show', '--value', '--property=Result', 'balsa'), 'success\n')
  assert.doesNotMatch(await inside('cat', '/run/balsa.log'), /"level":"(warn|error|fatal)"/)
}

/** Starts a machine with only a loopback interface. See boot.sh. */
async function boot(root: string) {
  const cgroup = join(ownCgroup()!, `balsa-release-${process.pid}`)
  mkdirSync(cgroup)
  const script = 'echo $$ >"$0/cgroup.procs" && exec "$@"'
  const child = spawn('sh', ['-c', script, cgroup, ...UNSHARE, join(import.meta.dirname, 'boot.sh'), root], {
    stdio: ['ignore', 'ignore', 'inherit'],
    timeout: 600_000,
    killSignal: 'SIGKILL',
  })
  const ended = once(child, 'exit')
  const kill = () => child.kill('SIGKILL')
  process.once('exit', kill)
  const stop = async (): Promise<void> => {
    kill()
    await ended
    await until('the machine to stop', () => succeeds(['find', cgroup, '-depth', '-type', 'd', '-delete']))
  }
  try {
    const init = await until('systemd to start', () => {
      const pid = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim()
      const isSystemd = pid !== '' && readFileSync(`/proc/${pid}/comm`, 'utf8') === 'systemd\n'
      return isSystemd && existsSync(join(`/proc/${pid}/root`, 'run/systemd/private')) && pid
    })
    return {
      inside: (...command: string[]) =>
        run(['nsenter', '--all', '--target', init, ...command], { PATH: '/usr/bin:/bin' }),
      write: (path: string, text: string): void => {
        const file = `/proc/${init}/root/${path}`
        mkdirSync(dirname(file), { recursive: true })
        writeFileSync(file, text)
      },
      [Symbol.asyncDispose]: stop,
    }
  } catch (error) {
    await stop()
    throw error
  }
}
