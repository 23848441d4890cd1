import {
  check,
  kvModel,
  renderText,
  type KvEntry,
  type KvInput,
  type KvOutput,
  type Operation,
} from '../../src/tools/check/index.ts'
import type { Recorded } from './workload/client.ts'
import { APART, type Answer, type Asked, type Seen } from './workload/operation.ts'

/** The checker's step limit. A history that it cannot decide counts as a violation. */
const MAX_STEPS = 2_000_000

/** Describes what is wrong with the history that the clients observed. Returns undefined if it is linearizable. */
export function problemOf(history: readonly Recorded[]): string | undefined {
  const keys = new Set(history.flatMap(({ asked }) => (asked.type === 'put' ? [asked.key] : [])))
  const operations = history.flatMap((each) => operationsOf(each, [...keys]))
  const result = check(operations, kvModel, { maxSteps: MAX_STEPS })
  if (result.verdict === 'linearizable') return undefined
  return result.verdict === 'undecided'
    ? `undecided after ${result.steps} steps: ${result.undecided.join(', ')}`
    : renderText(result)
}

/**
 * Skips stale reads, which need not be linearizable; refused requests, which had no effect; and compactions and
 * historical reads, which the ledger checks.
 */
function operationsOf(
  { process, asked, outcome, began, ended }: Recorded,
  keys: readonly string[],
): Operation<KvInput, KvOutput>[] {
  if (outcome.type === 'failed' || asked.type === 'compact') return []
  if (asked.type === 'get' && (asked.stale || asked.revision !== undefined)) return []
  const answer = outcome.type === 'ok' ? outcome.answer : undefined
  return partsOf(asked, answer, keys).map(([key, input, output]) => ({
    process,
    key,
    input,
    output,
    call: began,
    return: output === undefined ? Infinity : ended,
  }))
}

type Part = [key: string, input: KvInput, output: KvOutput | undefined]

/** @param keys all keys that were written by single puts */
function partsOf(
  asked: Exclude<Asked, { type: 'compact' }>,
  answer: Answer | undefined,
  keys: readonly string[],
): Part[] {
  const told = (output: KvOutput): KvOutput | undefined =>
    answer && { ...output, ...(answer.revision > 0 && { revision: answer.revision }) }
  switch (asked.type) {
    case 'put':
      return [[asked.key, { op: 'put', value: asked.value }, told({})]]
    case 'putMany':
      return asked.puts.map(([key, value]) => [key, { op: 'put', value }, told({})])
    case 'delete':
      return [[asked.key, { op: 'delete' }, told(asked.fast ? {} : { deleted: answer?.succeeded === true })]]
    case 'transaction': {
      const comparison = partsOf({ ...asked, type: 'cas' }, answer, keys)
      if (answer?.succeeded === false) return comparison
      const deletions = keys
        .filter((key) => key.startsWith(asked.prefix))
        .map((key): Part => [
          key,
          { op: 'delete' },
          told({ deleted: answer?.deleted?.includes(key) === true }),
        ])
      return [...comparison, ...deletions]
    }
    case 'cas': {
      const { key, expected, value } = asked
      const succeeded = answer?.succeeded === true
      const output = succeeded ? { succeeded } : { succeeded, current: entryOf(answer?.current) }
      return [[key, { op: 'cas', expected, value }, told(output)]]
    }
    case 'scan':
      // Treat each returned entry as a read of its key.
      return (answer?.keys ?? [])
        .map((key, i): Part => [key, { op: 'get' }, told({ entry: entryOf(answer!.entries![i]) })])
        .filter(([key]) => !key.startsWith(APART))
    case 'get':
      return asked.keys.map((key, i) => [key, { op: 'get' }, told({ entry: entryOf(answer?.entries?.[i]) })])
  }
}

function entryOf(seen: Seen | undefined): KvEntry | null {
  return seen ?? null
}
