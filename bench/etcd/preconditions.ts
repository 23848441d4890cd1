import { execFileSync } from 'node:child_process'
import { statfs } from 'node:fs/promises'

/** The required programs and their Debian packages. Set $ETCD to use a different etcd binary. */
export const PROGRAMS = Object.freeze({
  etcd: {
    // A program that installs etcd sets the variable after this module has loaded.
    get file() {
      return process.env.ETCD ?? 'etcd'
    },
    debian: 'etcd-server',
  },
  h2load: { file: 'h2load', debian: 'nghttp2-client' },
})

/** The statfs(2) type numbers of in-memory file systems. */
const IN_MEMORY = Object.freeze(
  new Map([
    [0x01021994, 'tmpfs'],
    [0x858458f6, 'ramfs'],
  ]),
)

/**
 * Returns a message that explains why the comparison cannot run and how to fix it, or undefined if it can run.
 * @param dir the data directory
 */
export async function checkPrerequisites(
  dir: string,
  programs: readonly (keyof typeof PROGRAMS)[] = ['etcd', 'h2load'],
): Promise<string | undefined> {
  const absent = programs.filter((program) => !isInstalled(PROGRAMS[program].file))
  return absent.length > 0 ? installInstructions(absent) : checkOnDisk(dir)
}

/** Returns instructions for installing the missing programs. */
export function installInstructions(absent: readonly (keyof typeof PROGRAMS)[]): string {
  const command = `sudo apt-get install ${absent.map((program) => PROGRAMS[program].debian).join(' ')}`
  const service = absent.includes('etcd')
    ? '\nDebian starts etcd as a service; stop it with `sudo systemctl disable --now etcd`.'
    : ''
  return (
    `This benchmark requires ${absent.join(' and ')}. To install on Debian or Ubuntu:\n` +
    `  ${command}${service}`
  )
}

async function checkOnDisk(dir: string): Promise<string | undefined> {
  const fsType = IN_MEMORY.get((await statfs(dir)).type)
  if (fsType !== undefined) {
    return `${dir} is in memory (${fsType}), where fsync costs nothing. Use --dir to choose a directory on disk.`
  }
  return undefined
}

function isInstalled(program: string): boolean {
  try {
    execFileSync(program, ['--version'], { stdio: 'ignore' })
    return true
  } catch {
    return false
  }
}
