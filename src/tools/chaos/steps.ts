import type { FaultKind, Slowness } from './target.ts'
import { formatElapsed } from '../../common/format.ts'

/**
 * A node reference: a node ID, a name that an earlier step defined with `as`, `leader`, `follower` (the first running
 * one), or `all`. Roles are resolved when the step runs.
 */
export type Who = string

/** A step that injects or removes a fault, or names a node. */
export type Action =
  | { readonly do: 'kill' | 'stop' | 'start' | 'pause' | 'resume'; readonly node: Who; readonly as?: string }
  /** Cuts one direction of a link: data is dropped, or held back until `heal`. */
  | { readonly do: 'cut'; readonly from: Who; readonly to: Who }
  /** Isolates a node from all others: outbound traffic only (`out`), inbound only (`in`), or both. */
  | {
      readonly do: 'isolate'
      readonly node: Who
      readonly direction?: 'in' | 'out' | 'both'
      readonly as?: string
    }
  /** Cuts the links between these nodes and all others. */
  | { readonly do: 'split'; readonly nodes: readonly Who[] }
  | ({ readonly do: 'slow'; readonly node: Who } & Slowness)
  | { readonly do: 'fillDisk'; readonly node: Who; readonly as?: string }
  /** Removes cuts, slowdowns and full disks. */
  | { readonly do: 'heal' }
  /** Names a node and records the current term. */
  | { readonly do: 'remember'; readonly node: Who; readonly as: string }

/** A condition that must hold at this point of a scenario. */
export type Expectation =
  /** A put and a get succeed within this time. */
  | { readonly expect: 'service'; readonly withinMs: number }
  /** A put and a get with this timeout both fail, with errors that indicate the cluster is unavailable. */
  | { readonly expect: 'no-service'; readonly forMs: number }
  /** A majority follows one leader. `is`, `not` and `termOf` must also hold, if set. */
  | {
      readonly expect: 'leader'
      readonly withinMs: number
      readonly is?: Who
      readonly not?: Who
      /** The term is still the one recorded under this name. */
      readonly termOf?: string
    }
  | {
      readonly expect: 'role'
      readonly withinMs: number
      readonly node: Who
      readonly role: 'leader' | 'follower'
    }
  /** All nodes that should be running have applied the same entries and have the same state. */
  | { readonly expect: 'agreement'; readonly withinMs: number }
  /** No workload operation has failed since the previous `no-failures` step, or since the start. */
  | { readonly expect: 'no-failures' }

/** A step in a schedule. Steps run sequentially. */
export type Step = Action | Expectation | { readonly waitMs: number }

/** The kind of fault that a target must support to run this action, if any. */
export function requiredFaultKind(action: Action): FaultKind | undefined {
  switch (action.do) {
    case 'kill':
    case 'stop':
    case 'pause':
    case 'slow':
      return action.do
    case 'cut':
    case 'isolate':
    case 'split':
      return 'cut'
    case 'fillDisk':
      return 'disk'
    case 'start':
    case 'resume':
    case 'heal':
    case 'remember':
      return undefined
  }
}

/**
 * Describes a step in a few words, such as `kill the leader`.
 * @param nodeOf resolves a name defined by an earlier step to its node, or returns the name itself if it is unknown
 */
export function describeStep(step: Step, nodeOf: (name: string) => string = (name) => name): string {
  if ('waitMs' in step) return `wait ${formatElapsed(step.waitMs)}`
  const nameOf = (who: Who): string => describeRole(who) ?? nodeOf(who)
  return 'do' in step ? describeAction(step, nameOf) : describeExpectation(step, nameOf)
}

function describeAction(action: Action, nameOf: (who: Who) => string): string {
  switch (action.do) {
    case 'kill':
    case 'stop':
    case 'start':
    case 'pause':
    case 'resume':
      return `${action.do} ${nameOf(action.node)}`
    case 'cut':
      return `cut ${nameOf(action.from)} → ${nameOf(action.to)}`
    case 'isolate': {
      const { direction = 'both' } = action
      const suffix = { in: ' (inbound)', out: ' (outbound)', both: '' }[direction]
      return `isolate ${nameOf(action.node)}${suffix}`
    }
    case 'split':
      return `split ${action.nodes.map(nameOf).join(', ')} from the others`
    case 'slow':
      return `slow down ${nameOf(action.node)}: ${describeSlowness(action)}`
    case 'fillDisk':
      return `fill the disk of ${nameOf(action.node)}`
    case 'heal':
      return 'heal'
    case 'remember':
      return `remember ${nameOf(action.node)} as ${action.as}`
  }
}

/** For example, `20 ms, 10% loss, 5 Mbit/s`. */
export function describeSlowness({ delayMs, lossRate, mbitPerSecond }: Slowness): string {
  const loss = lossRate > 0 ? `, ${Math.round(lossRate * 100)}% loss` : ''
  const bandwidth = mbitPerSecond === undefined ? '' : `, ${mbitPerSecond} Mbit/s`
  return `${delayMs} ms${loss}${bandwidth}`
}

function describeExpectation(step: Expectation, nameOf: (who: Who) => string): string {
  switch (step.expect) {
    case 'service':
      return `a put and a get succeed within ${formatElapsed(step.withinMs)}`
    case 'no-service':
      return `a put and a get both fail as unavailable for ${formatElapsed(step.forMs)}`
    case 'leader': {
      const conditions = [
        step.is === undefined ? '' : ` that is ${nameOf(step.is)}`,
        step.not === undefined ? '' : ` other than ${nameOf(step.not)}`,
        step.termOf === undefined ? '' : ` in the term of ${step.termOf}`,
      ]
      return `a leader${conditions.join('')} within ${formatElapsed(step.withinMs)}`
    }
    case 'role':
      return `${nameOf(step.node)} is a ${step.role} within ${formatElapsed(step.withinMs)}`
    case 'agreement':
      return `all nodes converge within ${formatElapsed(step.withinMs)}`
    case 'no-failures':
      return 'no workload operation failed'
  }
}

function describeRole(who: Who): string | undefined {
  if (who === 'leader') return 'the leader'
  if (who === 'follower') return 'a follower'
  return who === 'all' ? 'all nodes' : undefined
}
