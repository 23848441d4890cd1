// A machine that runs a real systemd.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { until } from '../../test/support/until.ts'
import { run, succeeds, work } from './machine.ts'

export interface BootedMachine extends AsyncDisposable {
  readonly inside: (...command: string[]) => Promise<string>
  readonly write: (path: string, content: string | Buffer, mode?: number) => void
}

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

/** Starts a machine with only a loopback interface. See boot.sh. */
export async function boot(usr: string): Promise<BootedMachine> {
  const root = mkdtempSync(join(work, 'machine-'))
  const cgroup = join(ownCgroup()!, `balsa-release-${process.pid}`)
  mkdirSync(cgroup)
  const script = 'echo $$ >"$0/cgroup.procs" && exec "$@"'
  const child = spawn(
    'sh',
    ['-c', script, cgroup, ...UNSHARE, join(import.meta.dirname, 'boot.sh'), root, usr],
    {
      stdio: ['ignore', 'ignore', 'inherit'],
      timeout: 600_000,
      killSignal: 'SIGKILL',
    },
  )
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
      inside: (...command) =>
        run(['nsenter', '--all', '--target', init, ...command], { PATH: '/usr/sbin:/usr/bin' }),
      write: (path, content, mode = 0o644) => {
        const file = `/proc/${init}/root/${path}`
        mkdirSync(dirname(file), { recursive: true })
        writeFileSync(file, content, { mode })
      },
      [Symbol.asyncDispose]: stop,
    }
  } catch (error) {
    await stop()
    throw error
  }
}
