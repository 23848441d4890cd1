import {
  check,
  kvModel,
  renderText,
  type KvEntry,
  type KvInput,
  type KvOutput,
  type Operation,
} from '../../src/tools/check/index.ts'
import {
  UNTRACKED_PREFIX,
  type ClientResponse,
  type ClientRequest,
  type ObservedEntry,
  type RecordedOp,
} from './workload/operation.ts'

/** The checker's step limit. A history that it cannot decide counts as a violation. */
const MAX_STEPS = 2_000_000

/** Describes what is wrong with the history that the clients observed. Returns undefined if it is linearizable. */
export function problemOf(history: readonly RecordedOp[]): string | undefined {
  const keys = new Set(history.flatMap(({ request }) => (request.type === 'put' ? [request.key] : [])))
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
  { process, request, outcome, startedAt, ended }: RecordedOp,
  keys: readonly string[],
): Operation<KvInput, KvOutput>[] {
  if (outcome.type === 'failed' || request.type === 'compact') return []
  if (request.type === 'get' && (request.stale || request.revision !== undefined)) return []
  const response = outcome.type === 'ok' ? outcome.response : undefined
  return partsOf(request, response, keys).map(([key, input, output]) => ({
    process,
    key,
    input,
    output,
    call: startedAt,
    return: output === undefined ? Infinity : ended,
  }))
}

type Part = [key: string, input: KvInput, output: KvOutput | undefined]

/** @param keys all keys that were written by single puts */
function partsOf(
  request: Exclude<ClientRequest, { type: 'compact' }>,
  response: ClientResponse | undefined,
  keys: readonly string[],
): Part[] {
  const observed = (output: KvOutput): KvOutput | undefined =>
    response && { ...output, ...(response.revision > 0 && { revision: response.revision }) }
  switch (request.type) {
    case 'put':
      return [[request.key, { op: 'put', value: request.value }, observed({})]]
    case 'putMany':
      return request.puts.map(([key, value]) => [key, { op: 'put', value }, observed({})])
    case 'delete':
      return [
        [
          request.key,
          { op: 'delete' },
          observed(request.fast ? {} : { deleted: response?.succeeded === true }),
        ],
      ]
    case 'transaction': {
      // Any of several conditions may have failed. The ledger checks them all.
      if (response?.succeeded === false && request.also !== undefined)
        return [[request.key, { op: 'get' }, observed({ entry: entryOf(response.current) })]]
      const comparison = partsOf({ ...request, type: 'cas' }, response, keys)
      const { prefix } = request
      if (response?.succeeded === false || prefix === undefined) return comparison
      const deletions = keys
        .filter((key) => key.startsWith(prefix))
        .map((key): Part => [
          key,
          { op: 'delete' },
          observed({ deleted: response?.deleted?.includes(key) === true }),
        ])
      return [...comparison, ...deletions]
    }
    case 'cas': {
      const { key, expected, value } = request
      const succeeded = response?.succeeded === true
      const output = succeeded ? { succeeded } : { succeeded, current: entryOf(response?.current) }
      return [[key, { op: 'cas', expected, value }, observed(output)]]
    }
    case 'scan':
      // Treat each returned entry as a read of its key.
      return (response?.keys ?? [])
        .map((key, i): Part => [key, { op: 'get' }, observed({ entry: entryOf(response!.entries![i]) })])
        .filter(([key]) => !key.startsWith(UNTRACKED_PREFIX))
    case 'get':
      return request.keys.map((key, i) => [
        key,
        { op: 'get' },
        observed({ entry: entryOf(response?.entries?.[i]) }),
      ])
  }
}

function entryOf(seen: ObservedEntry | undefined): KvEntry | null {
  return seen ?? null
}
