import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { CLI } from '../../bench/command.ts'
import type { Rng } from '../sim/engine/rng.ts'
import type { FileSystem } from './loop-disk.ts'
import type { Tracer } from './tracer.ts'

/** Some power cuts that are aimed at one activity. It throws if anything is lost. */
export type Scenario = (run: ScenarioRun) => Promise<void>

export interface ScenarioRun {
  readonly type: FileSystem
  readonly rng: Rng
  /** The number of cuts to make. */
  readonly cuts: number
  /** Records a cut, and the system call or event that it was aimed at. */
  counted(aim: string): void
  /** Records acknowledged writes that were found afterward. */
  verified(writes: number): void
}

/** Every call that the tracer reports. */
export const ANY_CALL = /./

/** An aimed call that has not come within this many milliseconds never will. */
const AIM_TIMEOUT_MS = 30_000

/** Resolves to one of the next `maxNth` matching calls. Rejects if it does not come, so that no cut misses unnoticed. */
export async function aim(tracer: Tracer, pattern: RegExp, maxNth: number, rng: Rng): Promise<string> {
  const timeout = once(AbortSignal.timeout(AIM_TIMEOUT_MS), 'abort').then(() => undefined)
  const call = await Promise.race([tracer.next(pattern, 1 + rng.below(maxNth)), timeout])
  if (call === undefined) throw new Error(`no system call matched ${pattern}`)
  return call
}

/** The aim of a cut that came right after a command reported success. */
export const AFTER_SUCCESS = 'its success'

/**
 * Runs a `balsa` command, and kills it at its `nth` traced call. Resolves to that call, or to AFTER_SUCCESS if the
 * command finished first. Rejects if it fails.
 */
export async function interrupt(tracer: Tracer, nth: number, args: readonly string[]): Promise<string> {
  const [program, ...rest] = [...tracer.command, process.env.BALSA_NODE ?? process.execPath, CLI, ...args]
  const child = spawn(program!, rest, { stdio: ['ignore', 'ignore', 'pipe'] })
  let [errors, hit] = ['', '']
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()))
  void tracer.next(ANY_CALL, nth).then((call) => {
    hit = call
    child.kill('SIGKILL')
  })
  const [code] = (await once(child, 'close')) as [number | null]
  if (code === 0) return AFTER_SUCCESS
  if (code === null && hit !== '') return hit
  throw new Error(`balsa ${args.join(' ')} failed:\n${errors}`)
}
