import { posix } from 'node:path'

/** The memory that a process may use. */
export interface MemoryLimit {
  readonly bytes: number
  /** The cgroup file that sets it, or `machine`. */
  readonly source: string
}

/** Returns the text of a file, or undefined if it cannot be read. */
export type ReadFile = (path: string) => string | undefined

/**
 * The files of enforced limits. A process stalls above `memory.high`, since it has little to reclaim. Cgroup v1's
 * `memory.soft_limit_in_bytes` is only a reservation.
 */
const LIMIT_FILES = Object.freeze({ 1: ['memory.limit_in_bytes'], 2: ['memory.max', 'memory.high'] })

/**
 * Returns the lowest limit of this process's cgroup, its ancestors and the machine. `process.constrainedMemory()` misses
 * the ancestors, such as a systemd slice, and mistakes a reservation for a limit.
 */
export function memoryLimitOf(read: ReadFile, machineBytes: number): MemoryLimit {
  let lowest: MemoryLimit = { bytes: machineBytes, source: 'machine' }
  const consider = (source: string, text: string | undefined): void => {
    // No limit is `max`, or a huge number.
    const bytes = Number(text)
    if (bytes > 0 && bytes < lowest.bytes) lowest = { bytes, source }
  }
  for (const { version, directories } of cgroupsOf(read)) {
    for (const directory of directories)
      for (const file of LIMIT_FILES[version]) consider(`${directory}/${file}`, read(`${directory}/${file}`))
    // This covers the ancestors that a container cannot see. Cgroup v2 has no equivalent.
    const stat = `${directories[0]}/memory.stat`
    if (version === 1) consider(stat, /^hierarchical_memory_limit (\d+)$/m.exec(read(stat) ?? '')?.[1])
  }
  return lowest
}

/** Yields the directories of the process's cgroup and its visible ancestors, for each hierarchy that may limit memory. */
function* cgroupsOf(read: ReadFile): Generator<{ readonly version: 1 | 2; readonly directories: string[] }> {
  const memberships = read('/proc/self/cgroup') ?? ''
  const groups = {
    1: /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m.exec(memberships),
    2: /^0::(.*)$/m.exec(memberships),
  }
  for (const line of (read('/proc/self/mountinfo') ?? '').split('\n')) {
    const [mount = '', fileSystem = ''] = line.split(' - ')
    const [type, , options = ''] = fileSystem.split(' ')
    const version =
      type === 'cgroup2' ? 2 : type === 'cgroup' && options.split(',').includes('memory') ? 1 : undefined
    const group = version && groups[version]?.[1]
    if (version === undefined || group === undefined) continue
    const [root = '/', mountPoint = ''] = mount.split(' ').slice(3, 5).map(unescape)
    // A container often has its own group mounted as the root, under a path that only the host knows.
    const names = posix.relative(root, group).split('/').filter(Boolean)
    if (names[0] === '..') names.length = 0
    const directories = names.map((_, i) => posix.join(mountPoint, ...names.slice(0, names.length - i)))
    yield { version, directories: [...directories, mountPoint] }
  }
}

/** mountinfo writes spaces and backslashes in octal. */
function unescape(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)))
}
