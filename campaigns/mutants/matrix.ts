// Records which checks catch each mutant, to show whether a check finds anything that others miss.
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { filesOf } from '../../scripts/checks/change.mjs'
import { provide } from '../../scripts/checks/needs.mjs'
import { commandOf } from '../../scripts/checks/runner.mjs'
import { hasTimedOut, type Outcome, runStep } from '../../scripts/checks/step.mjs'
import type { Check } from '../../scripts/checks/table.mjs'
import { commitOf } from '../../scripts/lib/setup.ts'
import type { Mutant } from './mutant.ts'
import { SourceLocator } from './source-locator.ts'
import { TreeCopy } from './tree-copy.ts'

/** A timeout or a skip proves nothing, so its result is `unknown`. */
export interface Trial {
  readonly mutant: string
  readonly check: string
  readonly result: 'caught' | 'missed' | 'unknown'
  readonly reasons: readonly string[]
}

interface MatrixOptions {
  readonly mutants: readonly Mutant[]
  readonly checks: readonly Check[]
  /** Rewritten after each trial, because a run can take hours. */
  readonly file: string
  readonly print: (line: string) => void
}

/** These require that every mutant applies to the source, so they fail on any that is already applied. */
const SELF_REFERENTIAL = ['test', 'verify', 'mutants']

const BUILD_SECONDS = 600

/** Runs each check, as the gate would, on the unchanged source and then on each mutant. */
export async function recordMatrix(
  root: string,
  { mutants, checks, file, print }: MatrixOptions,
): Promise<void> {
  for (const { name } of checks)
    if (SELF_REFERENTIAL.includes(name))
      throw new Error(`${name} notices any mutant by its text; leave it out`)
  const commit = commitOf(root)
  const env = provide(
    checks.flatMap(({ needs }) => needs),
    process.env,
  )
  using copy = new TreeCopy(root, filesOf(root))
  const locator = new SourceLocator(copy.root)
  const run = (command: string, limitSeconds: number): Promise<Outcome> =>
    runStep(command, { cwd: copy.root, env, limitSeconds, onLine() {} })

  for (const check of checks) {
    print(`running ${check.name} on the unchanged source…`)
    requirePass(`${check.name} on the unchanged source`, await run(commandOf(check), check.timeoutSeconds))
  }
  mkdirSync(dirname(file), { recursive: true })
  const trials: Trial[] = []
  for (const { name, edits } of mutants) {
    const restore = copy.apply(locator.edit(edits))
    // Otherwise a build that fails would count as a catch.
    requirePass(`the build of ${name}`, await run('node scripts/bootstrap.mjs', BUILD_SECONDS))
    for (const check of checks) {
      const outcome = await run(commandOf(check), check.timeoutSeconds)
      const result = resultOf(outcome)
      trials.push({
        mutant: name,
        check: check.name,
        result,
        reasons: [...outcome.failures, ...outcome.skips],
      })
      writeFileSync(file, `${JSON.stringify({ commit, trials }, null, 2)}\n`)
      print(`[${trials.length}/${mutants.length * checks.length}] ${name}, ${check.name}: ${result}`)
    }
    restore()
  }
  for (const { name } of checks) print(summaryOf(name, trials))
}

export function resultOf(outcome: Outcome): Trial['result'] {
  if (hasTimedOut(outcome)) return 'unknown'
  if (outcome.failed > 0) return 'caught'
  return outcome.skipped > 0 ? 'unknown' : 'missed'
}

function requirePass(what: string, { passed, failed, failures, skips }: Outcome): void {
  if (failed > 0 || passed === 0) throw new Error([`${what} did not pass:`, ...failures, ...skips].join('\n'))
}

function summaryOf(check: string, trials: readonly Trial[]): string {
  const catches = trials.filter(({ result }) => result === 'caught')
  const own = catches.filter((it) => it.check === check).map(({ mutant }) => mutant)
  const alone = own.filter((mutant) => !catches.some((it) => it.mutant === mutant && it.check !== check))
  const unknown = trials.filter((it) => it.check === check && it.result === 'unknown')
  return `${check}: ${own.length} caught, ${unknown.length} unknown; caught by no other: ${alone.join(', ') || 'none'}`
}
