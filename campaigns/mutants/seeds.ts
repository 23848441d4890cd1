import { spawn } from 'node:child_process'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import type { Catcher } from './mutant.ts'

/** The result of running seeds until one fails. */
export interface SeededResult {
  /** The failing seed and what it violated. Absent if none failed. */
  readonly seed?: number
  readonly broke?: string
  readonly timedOut?: boolean
}

export type SeededCatcher = Exclude<Catcher, { kind: 'tests' }>

export const MODEL = 'campaigns/mutants/model-run.ts'
export const SIMULATION = 'campaigns/mutants/simulation-run.ts'

/** The seed runner produced no result because the tree fails to start. */
export class StartupError extends Error {
  override readonly name = 'StartupError'
}

/**
 * Runs a catcher's seeds from 1 in a separate process, until one fails, all pass or `timeoutMs` elapses.
 * Throws StartupError if the process exits without a result.
 */
export async function runSeeds(
  root: string,
  catcher: SeededCatcher,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<SeededResult> {
  const args =
    catcher.kind === 'model'
      ? [MODEL, catcher.servers, catcher.spares, catcher.seeds, +catcher.leases]
      : catcher.kind === 'simulation'
        ? [SIMULATION, catcher.nodes, catcher.seeds, catcher.leaseHolders ?? 0, ...(catcher.faults ?? [])]
        : [
            SIMULATION,
            catcher.kind,
            catcher.seeds,
            0,
            ...(catcher.kind === 'swarm' ? catcher.features : catcher.faults),
          ]
  const ended = await runProgram(root, args.map(String), timeoutMs, signal)
  if (ended.timedOut || signal.aborted) return { timedOut: ended.timedOut }
  const last = ended.output.trimEnd().split('\n').at(-1) ?? ''
  if (ended.code !== 0 || !last.startsWith('{')) throw new StartupError(ended.errors.slice(-2000))
  return JSON.parse(last) as SeededResult
}

interface ProcessResult {
  readonly code: number | null
  readonly output: string
  readonly errors: string
  readonly timedOut: boolean
}

function runProgram(
  root: string,
  args: string[],
  timeoutMs: number,
  signal: AbortSignal,
): Promise<ProcessResult> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [...RUN_TYPESCRIPT, ...args], {
      cwd: root,
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    let output = ''
    let errors = ''
    let timedOut = false
    child.stdout.setEncoding('utf8').on('data', (text: string) => (output += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => (errors += text))
    const kill = (): void => void child.kill('SIGKILL')
    const timer = setTimeout(() => {
      timedOut = true
      kill()
    }, timeoutMs)
    signal.addEventListener('abort', kill)
    child.on('error', reject)
    child.on('close', (code) => {
      clearTimeout(timer)
      signal.removeEventListener('abort', kill)
      resolve({ code, output, errors, timedOut })
    })
  })
}
