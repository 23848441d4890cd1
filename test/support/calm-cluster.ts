import { CalmCluster } from '../../campaigns/sim/calm.ts'
import { KV_LIMITS, KV_TUNING } from '../../src/kv/limits.ts'

/** A simulated cluster with the default timeouts, and almost no latency. */
export function startCluster(nodes: number, limits = KV_LIMITS): CalmCluster {
  const times = {
    latencyMs: 0.01,
    syncMs: 0.01,
    maxSyncMs: 0.02,
    heartbeatMs: 100,
    electionMs: 1000,
    timeoutMs: 5000,
  }
  const history = { historyRevisions: 10_000, historyMs: 300_000, maxHistoryBytes: 2 ** 20 }
  const calm = new CalmCluster(1, nodes, [], {
    ...times,
    limits,
    history,
    tuning: KV_TUNING,
    priorities: new Map(),
  })
  calm.advance(5000)
  return calm
}
