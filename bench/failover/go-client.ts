import { execFileSync, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { stopProcess } from '../processes.ts'

const SOURCE = fileURLToPath(new URL('client', import.meta.url))
const PROGRAM = fileURLToPath(new URL('../../.cache/failover-client', import.meta.url))

export interface Failure {
  readonly method: string
  readonly message: string
  /** Whether the call used `WithRequireLeader`. */
  readonly requiresLeader: boolean
  readonly isNoLeader: boolean
}

export interface ClientReport {
  readonly calls: number
  readonly failures: readonly Failure[]
  /** The keys and leases whose write was applied twice. */
  readonly duplicated: readonly string[]
  /** The keys and leases that contradict an acknowledged write. */
  readonly lost: readonly string[]
  readonly longestMs: number
  readonly longestMethod: string
}

export interface GoClient extends AsyncDisposable {
  /** Adds pauses between the calls, which are back to back until then. */
  slowDown(): void
  /** Waits for the calls in flight, and audits the store. */
  finish(): Promise<ClientReport>
}

/** Builds a package of the Go module that the benchmarks share. */
export function buildGoClient(goPackage = '.', output = PROGRAM): void {
  execFileSync('go', ['build', '-buildvcs=false', '-o', output, goPackage], { cwd: SOURCE, stdio: 'inherit' })
}

/** Resolves once every workload is running. The prefix must be unused. */
export async function startGoClient(prefix: string, endpoints: readonly string[]): Promise<GoClient> {
  const child = spawn(PROGRAM, [prefix, ...endpoints], { stdio: ['pipe', 'pipe', 'inherit'] })
  // An early exit is reported by the next read.
  child.stdin.on('error', () => {})
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  const readLine = async (): Promise<string> => {
    const line = await lines.next()
    if (line.done) throw new Error('the Go client exited without a report')
    return line.value
  }
  await readLine()
  return {
    slowDown: () => void child.stdin.write('\n'),
    async finish() {
      child.stdin.end()
      return JSON.parse(await readLine()) as ClientReport
    },
    [Symbol.asyncDispose]: () => stopProcess(child, 'SIGKILL'),
  }
}
