import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Cluster } from '../clusters/cluster.ts'
import { buildGoClient } from '../failover/go-client.ts'
import { stopProcess } from '../processes.ts'

const PROGRAM = fileURLToPath(new URL('../../.cache/workloads-client', import.meta.url))

export interface Settings {
  readonly keys: number
  readonly valueBytes: number
  readonly updateBytes: readonly number[]
  readonly random: boolean
  readonly seconds: number
}

/** The Go program that calls one cluster. It keeps its connections between rounds. */
export interface Driver extends AsyncDisposable {
  send<T = null>(command: 'list' | 'fill' | 'clean' | `prepare ${string}` | 'run' | 'finish'): Promise<T>
}

export function buildDriver(): void {
  buildGoClient('./compare', PROGRAM)
}

/** Without a cluster, it can only list the workloads. */
export function startDriver(settings: Settings, cluster?: Cluster): Driver {
  const argument = JSON.stringify({ ...settings, endpoints: cluster?.endpoints, tls: cluster?.tls })
  const child = spawn(PROGRAM, [argument], { stdio: ['pipe', 'pipe', 'inherit'] })
  process.once('exit', () => child.kill('SIGKILL'))
  // An early exit is reported by the next read.
  child.stdin.on('error', () => {})
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  return {
    async send<T>(command: string) {
      child.stdin.write(`${command}\n`)
      const line = await lines.next()
      if (line.done) throw new Error(`the Go client failed in the step "${command}"`)
      return JSON.parse(line.value) as T
    },
    [Symbol.asyncDispose]: () => stopProcess(child, 'SIGKILL'),
  }
}
