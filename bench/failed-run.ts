// A run that failed has no figures: a store that is dead, or that refuses calls, responds very quickly.
import type { ChildProcess } from 'node:child_process'
import { sep } from 'node:path'

/** Campaigns and tests use the same clusters, and decide for themselves what a node's exit means. */
const IS_BENCHMARK = process.argv[1]?.startsWith(import.meta.dirname + sep) ?? false

/** @throws Error unless `count` is 0 */
export function requireNone(count: number, failures: string): void {
  if (count !== 0) throw new Error(failedRun(`${count} ${failures}`))
}

/**
 * Ends a benchmark as soon as a node exits. Throwing would not do, because clients retry, or wait for the node.
 * @returns a function to call before stopping the node on purpose
 */
export function failOnExit(child: ChildProcess, describe: (status: number | string) => string): () => void {
  if (!IS_BENCHMARK) return () => {}
  // These signals reach the nodes too, and a benchmark that handles them must get to clean up.
  const signals = ['SIGINT', 'SIGTERM'].filter((signal) => process.listenerCount(signal) > 0)
  const fail = (code: number | null, signal: string | null): void => {
    console.error(failedRun(describe(code ?? signal!)))
    process.exit(1)
  }
  const allowExit = (): void => {
    child.off('exit', fail)
    for (const signal of signals) process.off(signal, allowExit)
  }
  child.once('exit', fail)
  for (const signal of signals) process.once(signal, allowExit)
  return allowExit
}

function failedRun(reason: string): string {
  return `The run failed: ${reason}`
}
