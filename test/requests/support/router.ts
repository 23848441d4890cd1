import assert from 'node:assert/strict'
import { pino } from 'pino'
import { type Clock, systemClock } from '../../../src/clock.ts'
import type { LeaderHint } from '../../../src/errors.ts'
import { SlowLog } from '../../../src/telemetry/slow-log.ts'
import type { Store } from '../../../src/replica/store.ts'
import { type ClientHost, ExchangeService } from '../../../src/api/balsa/exchange-service.ts'
import { RequestObserver } from '../../../src/telemetry/observer.ts'
import { Router, type RouterDeps } from '../../../src/requests/router.ts'
import { TestLog } from './applied.ts'

export const LIMITS = { maxKeyBytes: 100, maxValueBytes: 1 << 20, maxRequestBytes: 1 << 21 }

export const CLUSTER = Buffer.from('cluster')

/** The node that hosts a router. By default it is n1, has no users, and knows no leader or other node. */
export interface NodeDeps extends Partial<Omit<RouterDeps, 'replica'>> {
  readonly id?: string
  readonly store?: Pick<Store, 'read'> | Pick<Store, 'write'>
  readonly applied?: TestLog
  readonly leader?: () => LeaderHint | undefined
  readonly ancestors?: Uint8Array[]
  readonly peerHas?: RouterDeps['replica']['peerHas']
  readonly learnCommit?: RouterDeps['replica']['learnCommit']
}

function observerOf(id: string, clock: Clock): RequestObserver {
  const log = new SlowLog(pino({ level: 'silent' }), clock, 0)
  return new RequestObserver({ id, clock, log, diagnosis: { batchOf: () => undefined } })
}

/** Builds the dependencies of a node's router and streams. */
export function hostOf(deps: NodeDeps): ClientHost & { readonly router: Router } {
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
    applied: deps.applied ?? new TestLog(),
    cluster: { clusterId: CLUSTER, ancestors: deps.ancestors ?? [] },
    memberChanges: { clientAddresses: () => [] } as unknown as ClientHost['replica']['memberChanges'],
    leaderHint: leader,
    peerHas: deps.peerHas ?? (() => false),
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
    channels,
    observer,
    clock,
    ...(deps.budget && { budget: deps.budget }),
  })
  return { id, replica, router, callers, channels, clock }
}

export function routerOf(deps: NodeDeps): Router {
  return hostOf(deps).router
}

export function exchangesOf(deps: NodeDeps): ExchangeService {
  return new ExchangeService(hostOf(deps))
}
