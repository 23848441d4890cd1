import { type ChildProcess, execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'

/** A process's resource usage so far. */
export interface Usage {
  /** The user and system CPU time of all its threads since it started, in milliseconds. */
  readonly cpuMs: number
  /** The current resident set size, in bytes. */
  readonly rssBytes: number
  /** The file-backed part of the resident set, such as LevelDB's tables. The kernel can reclaim it when needed. */
  readonly fileBytes: number
}

/**
 * Reads a process's usage from the kernel. Returns `undefined` if it has exited or there is no /proc (outside Linux).
 */
export function usageOf(pid: number): Usage | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    const status = readFileSync(`/proc/${pid}/status`, 'utf8')
    return parseUsage(stat, status, ticksPerSecond())
  } catch {
    return undefined
  }
}

/**
 * Parses /proc/PID/stat and /proc/PID/status; see proc(5).
 * @param ticks clock ticks per second
 * @throws Error if the format is unexpected
 */
export function parseUsage(stat: string, status: string, ticks: number): Usage {
  // The second field is the name in parentheses, which may contain anything, so count from its end.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const [user, system] = [Number(fields[11]), Number(fields[12])]
  const rss = /^VmRSS:\s+(\d+) kB$/m.exec(status)
  const file = /^RssFile:\s+(\d+) kB$/m.exec(status)
  if (!Number.isFinite(user) || !Number.isFinite(system) || rss === null || file === null) {
    throw new Error('unexpected format of /proc/PID/stat or /proc/PID/status')
  }
  return {
    cpuMs: ((user + system) * 1000) / ticks,
    rssBytes: Number(rss[1]) * 1024,
    fileBytes: Number(file[1]) * 1024,
  }
}

/** Returns the exact CPU time of a process's main thread and of all its threads, in microseconds; NaN without /proc. */
export function threadTimesOf(pid: number): { readonly mainUs: number; readonly allUs: number } {
  const timeOf = (thread: number | string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8')) / 1000
  try {
    const allUs = readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + timeOf(thread), 0)
    return { mainUs: timeOf(pid), allUs }
  } catch {
    return { mainUs: NaN, allUs: NaN }
  }
}

/** Returns the total CPU time used on this machine so far, in milliseconds, or `undefined` without /proc. */
export function machineCpuMs(): number | undefined {
  try {
    return parseMachineCpu(readFileSync('/proc/stat', 'utf8'), ticksPerSecond())
  } catch {
    return undefined
  }
}

/** Parses /proc/stat; see proc(5). Steal time on a virtual machine counts as used. */
export function parseMachineCpu(stat: string, ticks: number): number {
  const fields = /^cpu +(.+)$/m.exec(stat)![1]!.split(' ').map(Number)
  const [user, nice, system, , , irq, softirq, steal] = fields
  return ((user! + nice! + system! + irq! + softirq! + steal!) * 1000) / ticks
}

let userHz: number | undefined

/** USER_HZ. It is 100 on Linux in practice, but query it to be sure. */
function ticksPerSecond(): number {
  return (userHz ??= Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' })))
}

/** Waits until the processes average less than 5% of a core each, or until `timeoutMs` has passed. */
export async function waitUntilIdle(pids: readonly number[], timeoutMs: number): Promise<void> {
  const total = (): number => pids.reduce((sum, pid) => sum + (usageOf(pid)?.cpuMs ?? 0), 0)
  const deadline = performance.now() + timeoutMs
  for (;;) {
    const before = total()
    await new Promise((resolve) => setTimeout(resolve, 500))
    if (total() - before <= 25 * pids.length || performance.now() >= deadline) return
  }
}

/** Samples processes until it is disposed, and keeps the highest memory use of any one of them. */
export class PeakMemory implements Disposable {
  readonly #pids: () => readonly number[]
  readonly #timer = setInterval(() => this.#sample(), 50)
  #anonymousBytes = 0
  #residentBytes = 0

  constructor(pids: () => readonly number[]) {
    this.#pids = pids
  }

  peak(): { anonymousMb: number; withMappedMb: number } {
    this.#sample()
    return {
      anonymousMb: Math.round(this.#anonymousBytes / 1e6),
      withMappedMb: Math.round(this.#residentBytes / 1e6),
    }
  }

  #sample(): void {
    for (const pid of this.#pids()) {
      const { rssBytes = 0, fileBytes = 0 } = usageOf(pid) ?? {}
      this.#anonymousBytes = Math.max(this.#anonymousBytes, rssBytes - fileBytes)
      this.#residentBytes = Math.max(this.#residentBytes, rssBytes)
    }
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }
}

/** Sends a signal to a process unless it has already exited, and waits for it to exit. */
export async function stopProcess(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const exited = new Promise((resolve) => child.once('exit', resolve))
  child.kill(signal)
  await exited
}
