import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { stopProcess } from '../processes.ts'
import { eventually } from './cluster.ts'
import type { NodeProcess } from './node.ts'

const SYNCS = 'fsync,fdatasync'

/**
 * Delays every sync of a running node until the result is disposed of. Go bypasses libc, so this attaches strace, which
 * also slows the node's other system calls a little.
 */
export async function slowSyncs({ id, pid }: NodeProcess, delayMs: number): Promise<AsyncDisposable> {
  const filters = ['-e', `trace=${SYNCS}`, '-e', `inject=${SYNCS}:delay_exit=${Math.round(delayMs * 1000)}`]
  const strace = spawn('strace', ['-f', '-qq', '-o', '/dev/null', ...filters, '-p', String(pid)], {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  await once(strace, 'spawn')
  await eventually(async () => {
    const status = await readFile(`/proc/${pid}/status`, 'utf8')
    if (!status.includes(`TracerPid:\t${strace.pid}\n`)) throw new Error(`strace did not attach to ${id}`)
    return true
  }, 10_000)
  return { [Symbol.asyncDispose]: () => stopProcess(strace, 'SIGKILL') }
}
