import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { stopProcess } from '../processes.ts'
import { eventually, type Layout } from './cluster.ts'
import type { NodeProcess } from './node.ts'

const SYNCS = 'fsync,fdatasync'

/**
 * Delays every sync of a running node until the result is disposed of. Go bypasses libc, so this attaches strace, which
 * also slows the node's other system calls a little.
 *
 * @param files limits the delay to these files
 */
export async function slowSyncs(
  { id, pid }: NodeProcess,
  delayMs: number,
  files: readonly string[] = [],
): Promise<AsyncDisposable> {
  const filters = [...filtersOf(delayMs), ...files.flatMap((file) => ['-P', file])]
  const strace = spawn('strace', ['-f', '-qq', '-o', '/dev/null', ...filters, '-p', String(pid)], {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  // It would otherwise outlive this process for as long as a delay lasts.
  const kill = (): void => void strace.kill('SIGKILL')
  process.once('exit', kill)
  strace.once('exit', () => process.off('exit', kill))
  await once(strace, 'spawn')
  await eventually(async () => {
    const status = await readFile(`/proc/${pid}/status`, 'utf8')
    if (!status.includes(`TracerPid:\t${strace.pid}\n`)) throw new Error(`strace did not attach to ${id}`)
    return true
  }, 10_000)
  return { [Symbol.asyncDispose]: () => stopProcess(strace, 'SIGKILL') }
}

/**
 * Returns a launcher that delays every sync, and records it in the node's log. Unlike {@link slowSyncs}, it can have the
 * kernel filter the system calls, which costs much less.
 */
export function tracingSyncs(delayMs: number): Layout['launcher'] {
  const strace = ['strace', '-D', '-f', '--seccomp-bpf', '-qq', '-e', 'signal=none', ...filtersOf(delayMs)]
  return (_id, command) => [...strace, ...command]
}

/** Counts the syncs that {@link tracingSyncs} has recorded. */
export function syncsIn(log: string): number {
  return log.match(/\bf(?:data)?sync\(/g)?.length ?? 0
}

function filtersOf(delayMs: number): string[] {
  const delay = ['-e', `inject=${SYNCS}:delay_exit=${Math.round(delayMs * 1000)}`]
  return ['-e', `trace=${SYNCS}`, ...(delayMs > 0 ? delay : [])]
}
