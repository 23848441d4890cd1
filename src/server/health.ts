import type { ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js'
import { HealthImplementation } from 'grpc-health-check'
import { CONDITIONS, type ReadinessCheck, reasonOf } from '../health/conditions.ts'
import type { Clock } from '../common/clock.ts'
import type { ReplicaView } from '../replica/replica.ts'
import type { Server } from '../rpc/server.ts'
import { findingsOf } from '../replica/health/conditions.ts'

/** How often to check whether a node has finished replaying its log or catching up, in milliseconds. */
const REPLAY_POLL_MS = 100

/** A condition that must hold, with a description of its state. */
export interface HealthCheck {
  readonly name: string
  /** The name of the equivalent check in etcd. */
  readonly etcdName?: string
  readonly passed: boolean
  readonly words: string
}

/**
 * Reports whether a node is alive, and whether it can serve linearizable requests. Backs the gRPC health service as
 * well as /livez and /readyz, so they always agree.
 */
export class NodeHealth {
  readonly #view: () => ReplicaView
  readonly #clock: Clock
  readonly #service = new HealthImplementation()
  readonly #reported = new Map<string, boolean>()
  #stage: 'running' | 'stopping' | 'stopped' = 'running'
  #polling = false

  constructor(view: () => ReplicaView, clock: Clock) {
    this.#view = view
    this.#clock = clock
  }

  /** The liveness checks. If one fails, only a restart helps. */
  live(): readonly HealthCheck[] {
    const stopped = this.#stage === 'stopped'
    const detail = stopped ? 'stopped' : 'running'
    return [{ name: 'node', etcdName: 'serializable_read', passed: !stopped, words: detail }]
  }

  /** The readiness checks. If one fails, clients should use another node; a restart does not help. */
  ready(): readonly HealthCheck[] {
    const view = this.#view()
    const findings = findingsOf(view)
    if (this.#stage !== 'running') findings.push({ kind: 'stopping' })
    const check = (name: ReadinessCheck, whenPassed: string): HealthCheck => {
      const failure = findings.find(({ kind }) => CONDITIONS[kind].fails === name)
      return { name, passed: failure === undefined, words: failure ? reasonOf(failure) : whenPassed }
    }
    const leader = view.leader === view.id ? 'this node' : view.leader
    return [
      check('node', 'running'),
      { ...check('leader', `${leader} is the leader in term ${view.term}`), etcdName: 'linearizable_read' },
      { ...check('state', 'loaded'), etcdName: 'serializable_read' },
      check('replication', 'caught up'),
    ]
  }

  get isReady(): boolean {
    return this.ready().every(({ passed }) => passed)
  }

  /** Marks the node as stopping. It counts as alive until `stopped` is called. */
  stopping(): void {
    this.#stage = 'stopping'
    this.changed()
  }

  /** Marks the node as no longer participating in the cluster. */
  stopped(): void {
    this.#stage = 'stopped'
    this.changed()
  }

  /** Re-evaluates the checks, and notifies clients that watch the gRPC health service of any change. */
  changed(): void {
    this.#report('', this.#stage !== 'stopped')
    this.#report('balsa.v1.Kv', this.isReady)
    if (this.#polling || this.#stage !== 'running') return
    const { toReplay, leader, notServing } = this.#view()
    if (toReplay === 0 && (notServing === undefined || leader === undefined)) return
    this.#polling = true
    this.#clock.after(REPLAY_POLL_MS, () => {
      this.#polling = false
      this.changed()
    })
  }

  /** Adds the gRPC health service. The checks are re-evaluated before each response. */
  addTo(server: Server): void {
    const addService = (
      definition: ServiceDefinition,
      implementation: UntypedServiceImplementation,
    ): void => {
      const methods = Object.entries(implementation).map(([name, handle]) => {
        const withRefresh = (...call: unknown[]): void => {
          this.changed()
          ;(handle as (...call: unknown[]) => void)(...call)
        }
        return [name, withRefresh]
      })
      server.addService(definition, Object.fromEntries(methods) as UntypedServiceImplementation)
    }
    // `addToServer` only calls `addService`.
    this.#service.addToServer({ addService })
  }

  #report(service: string, isServing: boolean): void {
    if (this.#reported.get(service) === isServing) return
    this.#reported.set(service, isServing)
    this.#service.setStatus(service, isServing ? 'SERVING' : 'NOT_SERVING')
  }
}
