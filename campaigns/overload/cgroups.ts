import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'

/** Where a process's memory cgroup is mounted. */
export interface Cgroup {
  readonly version: 1 | 2
  readonly dir: string
}

/**
 * One memory cgroup per node, below this process's own, so that every limit on the campaign still covers its nodes. The
 * parent's settings are never changed.
 */
export class NodeCgroups implements Disposable {
  readonly #parent: Cgroup
  readonly #bytes: number
  readonly #dirs = new Map<string, string>()

  /** @throws Error if this process has no memory cgroup */
  constructor(bytes: number) {
    const read = (name: string): string => readFileSync(`/proc/self/${name}`, 'utf8')
    const parent = memoryCgroupIn(read('cgroup'), read('mountinfo'))
    if (!parent) throw new Error('no memory cgroup is mounted')
    this.#parent = parent
    this.#bytes = bytes
  }

  /**
   * Creates the node's cgroup, and returns a command that enters it first: a node reads its limit when it starts.
   * @throws Error if the cgroup cannot be created or limited
   */
  confine(id: string, command: readonly string[]): string[] {
    const dir = join(this.#parent.dir, `balsa-overload-${process.pid}-${id}`)
    mkdirSync(dir)
    this.#dirs.set(id, dir)
    const [memory, swap, swapBytes] =
      this.#parent.version === 1
        ? ['memory.limit_in_bytes', 'memory.memsw.limit_in_bytes', this.#bytes]
        : ['memory.max', 'memory.swap.max', 0]
    if (!existsSync(join(dir, memory)))
      throw new Error(`children of ${this.#parent.dir} have no memory controller`)
    writeFileSync(join(dir, memory), `${this.#bytes}`)
    if (existsSync(join(dir, swap))) writeFileSync(join(dir, swap), `${swapBytes}`)
    return ['sh', '-c', 'echo $$ > "$0" && exec "$@"', join(dir, 'cgroup.procs'), ...command]
  }

  /** Whether the kernel killed the node for lack of memory. */
  wasOomKilled(id: string): boolean {
    const file = this.#parent.version === 1 ? 'memory.oom_control' : 'memory.events'
    return /^oom_kill [1-9]/m.test(readFileSync(join(this.#dirs.get(id)!, file), 'utf8'))
  }

  /** Removes the cgroups. Their nodes must have exited. */
  [Symbol.dispose](): void {
    for (const dir of this.#dirs.values()) rmdirSync(dir)
    this.#dirs.clear()
  }
}

/** Finds the memory cgroup in the contents of /proc/PID/cgroup and /proc/PID/mountinfo; see cgroups(7). */
export function memoryCgroupIn(cgroups: string, mountinfo: string): Cgroup | undefined {
  const v1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(cgroups)?.[1]
  const path = v1 ?? /^0::(.*)$/m.exec(cgroups)?.[1]
  // A path with ".." is outside this process's cgroup namespace.
  if (path === undefined || path.split('/').includes('..')) return undefined
  const type = v1 === undefined ? / - cgroup2 / : / - cgroup \S+ \S*\bmemory\b/
  for (const line of mountinfo.split('\n').filter((each) => type.test(each))) {
    const [, , , root, mountPoint] = line.split(' ')
    const below = relative(root!, path)
    if (!below.startsWith('..')) return { version: v1 === undefined ? 2 : 1, dir: join(mountPoint!, below) }
  }
  return undefined
}
