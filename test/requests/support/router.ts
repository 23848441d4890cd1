import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { pino } from 'pino'
import { ClockWitness } from '../../../src/common/clock-witness.ts'
import { type Clock, systemClock } from '../../../src/common/clock.ts'
import type { LeaderHint } from '../../../src/common/errors.ts'
import { SlowLog } from '../../../src/telemetry/slow-log.ts'
import type { Store } from '../../../src/replica/store.ts'
import { ExchangeService } from '../../../src/api/balsa/exchange/service.ts'
import { RequestObserver } from '../../../src/telemetry/observer.ts'
import { Router, type RouterDeps } from '../../../src/requests/router.ts'
import { TestLog } from './applied.ts'
import type { ExchangeHost } from '../../../src/api/balsa/exchange/host.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import { CallGuards } from '../../../src/requests/call-guard.ts'
import { Admission } from '../../../src/requests/admission.ts'
import { AccessControl } from '../../../src/kv/access/access-control.ts'
import { ReplicaEvents } from '../../../src/replica/events.ts'
import { RateLimiter } from '../../../src/requests/rate-limits/limiter.ts'
import { unaryRoutes } from '../../../src/api/balsa/unary-service.ts'
import type { UnaryHandler } from '../../../src/rpc/unary-call.ts'
import type { StateMachine } from '../../../src/kv/types.ts'

export const LIMITS = { maxKeyBytes: 100, maxValueBytes: 1 << 20, maxRequestBytes: 1 << 21 }

export const CLUSTER = Buffer.from('cluster')

/** The node that hosts a router. By default it is n1, has no users, and knows no leader or other node. */
export interface NodeDeps extends Partial<Omit<RouterDeps, 'channels' | 'replica'>> {
  readonly channels?: Pick<RouterDeps['channels'], 'to'>
  readonly invoke?: RouterDeps['channels']['invoke']
  readonly isStopping?: boolean
  readonly isConnectedTo?: RouterDeps['replica']['isConnectedTo']
  readonly servingGuard?: RouterDeps['replica']['servingGuard']
  readonly events?: ReplicaEvents
  readonly observer?: RequestObserver
  readonly id?: string
  readonly store?: Pick<Store, 'read'> | Pick<Store, 'write'>
  readonly applied?: TestLog
  readonly leader?: () => LeaderHint | undefined
  readonly isLagging?: boolean
  readonly ancestors?: Uint8Array[]
  readonly learnCommit?: RouterDeps['replica']['learnCommit']
}

function observerOf(id: string, clock: Clock): RequestObserver {
  const log = new SlowLog(pino({ level: 'silent' }), clock, 0)
  return new RequestObserver({ id, clock, log, diagnosis: { batchOf: () => undefined } })
}

/** Builds the dependencies of a node's router and streams. */
export function hostOf(
  deps: NodeDeps,
): ExchangeHost & { readonly router: Router; readonly observer: RequestObserver } {
  const {
    id = 'n1',
    clock = systemClock(),
    leader = () => undefined,
    observer = observerOf(id, clock),
  } = deps
  const { callers = { userOf: () => undefined, hasToken: () => false } } = deps
  const { channels = { to: () => assert.fail('there is no other node') } } = deps
  const replica = {
    store: deps.store as Store,
    wallClock: new ClockWitness(clock),
    isLagging: deps.isLagging ?? false,
    waitsOnlyForDisks: false,
    isStale: false,
    staleness: 'current' as const,
    isStopping: deps.isStopping ?? false,
    events: deps.events ?? new ReplicaEvents(),
    isConnectedTo: deps.isConnectedTo ?? (() => true),
    servingGuard: deps.servingGuard ?? { refusal: undefined },
    randomBytes,
    get machine() {
      return { applied: { term: leader()?.term } } as StateMachine
    },
    applied: deps.applied ?? new TestLog(),
    cluster: { clusterId: CLUSTER, ancestors: deps.ancestors ?? [] },
    memberChanges: { clientAddresses: () => [] } as unknown as ExchangeHost['replica']['memberChanges'],
    leaderHint: leader,
    learnCommit: deps.learnCommit ?? (() => {}),
    get status() {
      const hint = leader()
      return {
        role: hint?.id === id ? 'leader' : 'follower',
        term: hint?.term ?? 1,
        leader: hint?.id,
      } as const
    },
  }
  const router = new Router({
    replica,
    callers,
    channels: { to: (node) => channels.to(node), invoke: deps.invoke ?? (() => new Promise(() => {})) },
    config: deps.config ?? {},
    electionMs: deps.electionMs ?? 1000,
    observer,
    clock,
    ...(deps.budget && { budget: deps.budget }),
  })
  return {
    id,
    replica,
    router,
    observer,
    channels,
    admission: admissionOf(callers),
    scheduler: new Scheduler(clock),
  }
}

export function routerOf(deps: NodeDeps): Router {
  return hostOf(deps).router
}

export function exchangesOf(deps: NodeDeps): ExchangeService {
  return new ExchangeService(hostOf(deps))
}

/** Admission without rate limits. */
export function admissionOf(callers: Admission['callers'] = { userOf: () => undefined }): Admission {
  const replica = { accessControl: AccessControl.NONE, events: new ReplicaEvents() }
  return new Admission(
    callers,
    new RateLimiter({ replica, clock: systemClock(), logger: pino({ level: 'silent' }) }),
  )
}

/** The guards of a node without access control. */
export function guardsOf(): CallGuards {
  const replica = { accessControl: AccessControl.NONE, events: new ReplicaEvents() }
  const callers = { userOf: () => undefined, expiryOf: () => Infinity }
  const clock = systemClock()
  return new CallGuards({ replica, callers, keySets: () => [], clock, scheduler: new Scheduler(clock) })
}

/** The handlers of unary methods, without interceptors. */
export function unaryHandlers(...args: Parameters<typeof unaryRoutes>): Map<string, UnaryHandler> {
  return new Map([...unaryRoutes(...args)].map(([path, { handle }]) => [path, handle]))
}
