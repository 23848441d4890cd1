import {
  check,
  HistoryError,
  type HistoryEvent,
  kvModel,
  renderText,
  toOperations,
  type CheckResult,
  type KvInput,
  type KvOutput,
} from '../check/index.ts'
import type { UniqueWrites } from './workload.ts'

/** All kinds of problems, in reporting order. */
export type ProblemKind =
  | 'not-linearizable'
  | 'undecided'
  | 'lost'
  | 'applied-twice'
  | 'undead'
  | 'two-leaders'
  | 'replicas-differ'
  | 'died'
  | 'not-settled'
  | 'expectation'
  | 'step'

/** A violation of one of the cluster's guarantees. */
export interface Problem {
  readonly kind: ProblemKind
  readonly text: string
}

/** The final state of a node. */
export interface FinalNode {
  readonly id: string
  readonly lastApplied: number
  readonly stateHash: string
}

/** Everything needed to verify a run. */
export interface Evidence {
  /** The clients' operations and their results. */
  readonly history: readonly HistoryEvent[]
  readonly unique: UniqueWrites
  /** The final versions of the unique keys. Missing keys are omitted. */
  readonly versions: ReadonlyMap<string, number>
  /** The known leaders of each term. */
  readonly leaders: ReadonlyMap<number, ReadonlySet<string>>
  readonly replicas: readonly FinalNode[]
}

/** The outcome of verifying a run. */
export interface Judgement {
  /** Empty if no guarantee was violated. */
  readonly problems: readonly Problem[]
  /** Undefined if the history is invalid, which is itself reported as a problem. */
  readonly check: CheckResult<unknown, KvInput, KvOutput> | undefined
}

/** The checker's default step limit. An undecided history counts as a problem. */
const MAX_STEPS = 20_000_000

/** Verifies a run. This is a pure function, so tests can show that it detects every kind of problem. */
export function judge(evidence: Evidence, options: { readonly maxSteps?: number } = {}): Judgement {
  const { problems, result } = verifyHistory(evidence.history, options.maxSteps ?? MAX_STEPS)
  return {
    problems: [
      ...problems,
      ...verifyUniqueWrites(evidence),
      ...verifyLeaders(evidence.leaders),
      ...verifyReplicas(evidence.replicas),
    ],
    check: result,
  }
}

function verifyHistory(
  history: readonly HistoryEvent[],
  maxSteps: number,
): { problems: Problem[]; result: Judgement['check'] } {
  try {
    const result = check(toOperations<KvInput, KvOutput>(history), kvModel, { maxSteps })
    if (result.verdict === 'violation') {
      return { problems: [{ kind: 'not-linearizable', text: renderText(result) }], result }
    }
    if (result.verdict === 'linearizable') return { problems: [], result }
    const text = `the checker could not decide within ${result.steps} steps: ${formatKeys(result.undecided)}`
    return { problems: [{ kind: 'undecided', text }], result }
  } catch (error) {
    if (!(error instanceof HistoryError)) throw error
    return { problems: [{ kind: 'undecided', text: error.message }], result: undefined }
  }
}

function verifyUniqueWrites({ unique, versions }: Evidence): Problem[] {
  const { acknowledged, unknown, failed } = unique
  const version = (key: string) => versions.get(key) ?? 0
  const lost = acknowledged.filter((key) => version(key) === 0)
  const appliedTwice = [...acknowledged, ...unknown, ...failed].filter((key) => version(key) > 1)
  const undead = failed.filter((key) => version(key) > 0)
  return [
    ...problemIfAny('lost', lost, 'acknowledged, but missing'),
    ...problemIfAny('applied-twice', appliedTwice, 'written once, but applied more than once'),
    ...problemIfAny('undead', undead, 'reported as definitely failed, but applied'),
  ]
}

function verifyLeaders(leaders: Evidence['leaders']): Problem[] {
  return [...leaders]
    .filter(([, ids]) => ids.size > 1)
    .map(([term, ids]) => ({
      kind: 'two-leaders',
      text: `term ${term} had multiple leaders: ${[...ids].sort().join(' and ')}`,
    }))
}

/** Nodes that have applied the same entries must have the same state. */
function verifyReplicas(replicas: readonly FinalNode[]): Problem[] {
  const byIndex = new Map<number, FinalNode[]>()
  for (const node of replicas) {
    byIndex.set(node.lastApplied, [...(byIndex.get(node.lastApplied) ?? []), node])
  }
  return [...byIndex]
    .filter(([, nodes]) => new Set(nodes.map(({ stateHash }) => stateHash)).size > 1)
    .map(([index, nodes]) => {
      const hashes = nodes.map(({ id, stateHash }) => `${id} ${stateHash}`).join(', ')
      return { kind: 'replicas-differ', text: `the states differ after entry ${index}: ${hashes}` }
    })
}

function problemIfAny(kind: ProblemKind, keys: readonly string[], description: string): Problem[] {
  return keys.length === 0 ? [] : [{ kind, text: `${description}: ${formatKeys(keys)}` }]
}

function formatKeys(keys: readonly string[]): string {
  return `${keys.slice(0, 8).join(', ')}${keys.length > 8 ? `, and ${keys.length - 8} more` : ''}`
}
