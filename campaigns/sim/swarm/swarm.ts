import type { ApplyResult, StateMachine } from '../../../src/kv/types.ts'
import type { LogEntry } from '../../../src/raft/types.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { JobBoard } from './job-board.ts'
import { DEFAULT_SETUP, type NodeSetup } from '../node.ts'
import { SimulatedTokens } from '../tokens/tokens.ts'
import type { WorldView } from '../world-view.ts'
import { SimulatedAccess } from './access.ts'
import { BulkWriter } from './bulk-writer.ts'
import { SimulatedCounters } from './counters.ts'
import { ExpiryBound } from './expiry-bound.ts'
import type { SwarmPlan } from './features.ts'
import { GuardChecks } from './guards.ts'
import { SwarmOperator } from './operator.ts'
import { SimulatedQuotas } from './quotas.ts'
import { SwarmSites } from './sites.ts'
import { SequenceReuse } from './sequence-reuse.ts'
import { SessionlessWrites } from './sessionless-writes.ts'
import { TunnelUser } from './tunnel.ts'

/** The actors and checks that a run's features add to a cluster. */
export class Swarm {
  readonly setup: NodeSetup
  readonly guards: GuardChecks
  readonly operator: SwarmOperator
  readonly sites: SwarmSites | undefined
  readonly quotas: SimulatedQuotas | undefined
  readonly access: SimulatedAccess | undefined
  readonly tokens: SimulatedTokens | undefined
  readonly bulkWriter: BulkWriter | undefined
  readonly counters: SimulatedCounters | undefined
  readonly jobs: JobBoard | undefined
  readonly sessionless: SessionlessWrites | undefined
  readonly tunnel: TunnelUser | undefined
  readonly #expiryBound: ExpiryBound | undefined
  readonly #sequenceReuse: SequenceReuse

  constructor(world: WorldView, { features, hasIssuer }: SwarmPlan) {
    const hasAny = (...wanted: readonly Parameters<typeof features.has>[0][]): boolean =>
      wanted.some((feature) => features.has(feature))
    this.access = hasAny('access-control') ? new SimulatedAccess(world, hasIssuer) : undefined
    this.tokens = this.access && new SimulatedTokens(world)
    this.setup = {
      ...DEFAULT_SETUP,
      issuerIoOf: (process) => this.tokens?.issuer.ioOf(process),
      ...(this.access && { userOf: this.access.userOf }),
    }
    this.guards = new GuardChecks(world)
    this.sites = hasAny('archive', 'standby') ? new SwarmSites(world, this.setup) : undefined
    this.operator = new SwarmOperator(world, this.sites)
    this.quotas = hasAny('quotas', 'rate-limits') ? new SimulatedQuotas(world) : undefined
    this.jobs = hasAny('jobs') ? new JobBoard(world) : undefined
    this.bulkWriter = hasAny('large-deletes', 'low-memory') ? new BulkWriter(world) : undefined
    this.counters = hasAny('counters') ? new SimulatedCounters(world) : undefined
    this.sessionless = hasAny('sessionless-writes') ? new SessionlessWrites(world) : undefined
    this.tunnel = hasAny('tunnel') ? new TunnelUser(world) : undefined
    this.#expiryBound = hasAny('leases') ? new ExpiryBound(world) : undefined
    this.#sequenceReuse = new SequenceReuse(world)
  }

  start(): void {
    for (const actor of [this.operator, this.sites, this.quotas, this.access, this.bulkWriter, this.counters])
      actor?.start()
    this.#expiryBound?.start()
    this.tokens?.start()
    this.tunnel?.start()
    if (this.counters !== undefined) this.#sequenceReuse.start()
  }

  changed(change: LedgerChange): void {
    this.quotas?.changed(change)
    this.access?.changed(change)
    this.jobs?.changed(change)
    this.counters?.changed(change)
  }

  /** Call whenever any node has applied an entry, after the ledger has seen it. */
  applied(entry: LogEntry, result: ApplyResult, machine: StateMachine, hash: string): void {
    this.quotas?.applied(entry, result, machine)
    this.access?.applied(entry, result, machine)
    this.sessionless?.applied(entry, result)
    this.#sequenceReuse.applied(entry, result)
    this.tokens?.model.applied(entry.index, machine)
    this.sites?.primary.applied(entry, result, machine, hash)
  }
}
