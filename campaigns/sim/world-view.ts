import type { Operation, CommandResult } from '../../src/kv/types.ts'
import type { NodeId } from '../../src/raft/types.ts'
import type { AccessChange } from '../../src/wire/access/access-control.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import type { FaultTarget } from './faults/fault.ts'
import type { Invariants } from './invariants.ts'
import type { LedgerPosition } from './ledger-types.ts'
import type { Ledger } from './ledger.ts'
import type { WatchedLock } from './locks/watched-lock.ts'
import type { NodeHost, SimulatedNode } from './node.ts'
import type { Stage } from './stage.ts'
import type { ClientRequest, RecordedOp } from './workload/operation.ts'

/** The world as its clients and checks see it. The world creates them, so they do not import it. */
export interface WorldView extends Stage, FaultTarget, Omit<NodeHost, 'checked' | 'excuse'> {
  readonly invariants: Invariants
  readonly ledger: Ledger
  readonly locks: readonly WatchedLock[]
  readonly watches: Map<string, number>
  readonly leader: NodeId | undefined
  readonly leaderNode: SimulatedNode | undefined
  readonly rateLimitedUntil: number
  changeAccessControl(change: AccessChange): void
  writeAsRoot(operation: Operation): Promise<CommandResult | undefined>
  nextWrittenKey(): Promise<string>
  countRequest(what: string): void
  countTurn(what: string): void
  sending(request: ClientRequest): void
  refused(node: SimulatedNode, error: ErrorDetail): void
  ended(recorded: RecordedOp, before: LedgerPosition): void
}
