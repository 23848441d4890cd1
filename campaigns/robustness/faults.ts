import { BalsaClient, BalsaError } from '../../src/index.ts'
import { Rng } from '../../src/tools/chaos/rng.ts'
import { until } from '../../test/support/until.ts'
import type { FaultyCluster } from '../coordination/cluster.ts'

/** How many log entries count as progress. */
const ENTRIES = 40
const TIMEOUT_MS = 60_000

type Fault = (cluster: FaultyCluster, node: string) => Promise<void>

/** Each lasts until another node leads and has accepted writes, which proves that it took effect. */
const LEADER_FAULTS: Readonly<Record<string, Fault>> = {
  async kill(cluster, node) {
    await cluster.inject({ do: 'kill', node })
    await waitForWrites(cluster, `while ${node} is down`, node)
    await cluster.inject({ do: 'start', node })
  },
  async pause(cluster, node) {
    await cluster.inject({ do: 'pause', node })
    await waitForWrites(cluster, `while ${node} is paused`, node)
    await cluster.inject({ do: 'resume', node })
  },
  async partition(cluster, node) {
    await cluster.inject({ do: 'isolate', node })
    await waitForWrites(cluster, `while ${node} is isolated`, node)
    await cluster.inject({ do: 'heal' })
  },
  async replacement(cluster, node) {
    await cluster.inject({ do: 'kill', node })
    await cluster.wipe(node)
    await cluster.inject({ do: 'start', node })
    await waitForWrites(cluster, `while ${node} has no data`, node)
    await replace(cluster, node)
  },
}

/** Subjects the leader to every kind of fault, and then any nodes to random, overlapping ones. */
export async function injectFaults(cluster: FaultyCluster, seed: number, durationMs: number): Promise<void> {
  for (const [name, fault] of new Rng(seed).shuffled(Object.entries(LEADER_FAULTS))) {
    const { id } = await until('a leader', () => cluster.leader, { timeoutMs: TIMEOUT_MS })
    await fault(cluster, id)
    const applied = await waitForWrites(cluster, `after the ${name} of ${id}`)
    await until(`${id} to catch up after its ${name}`, () => cluster.view(id).lastApplied >= applied, {
      timeoutMs: TIMEOUT_MS,
    })
  }
  await cluster.injectFaults(seed, durationMs, ['kill', 'stop', 'pause', 'cut'])
  await waitForWrites(cluster, 'after the random faults')
}

/** Waits until a leader other than `excluded` has made progress. Resolves to the log index that it has applied. */
export async function waitForWrites(
  cluster: FaultyCluster,
  when: string,
  excluded?: string,
): Promise<number> {
  let first: number | undefined
  const progress = (): number | undefined => {
    const { leader } = cluster
    if (leader === undefined || leader.id === excluded) return undefined
    first ??= leader.lastApplied
    return leader.lastApplied >= first + ENTRIES ? leader.lastApplied : undefined
  }
  return until(`writes ${when}`, progress, { timeoutMs: TIMEOUT_MS })
}

/** Does what `balsa members replace` does: the empty node joins as a learner, and is promoted. */
async function replace(cluster: FaultyCluster, id: string): Promise<void> {
  const client = new BalsaClient({ endpoints: cluster.endpoints })
  // The leader refuses until the node has reconnected or caught up, and a change that fails may still take effect.
  const change = async (
    action: 'replace' | 'voter',
    isDone: (isVoter: boolean) => boolean,
  ): Promise<void> => {
    let refusal = ''
    const attempt = async (): Promise<boolean> => {
      try {
        const member = (await client.members()).find((each) => each.id === id)
        if (member !== undefined && isDone(member.voter)) return true
        await client.changeMembers([{ action, id }])
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        refusal = `: ${error.message}`
      }
      return false
    }
    await until(`the change "${action}" of ${id}`, attempt, {
      timeoutMs: TIMEOUT_MS,
      evidence: () => refusal,
    })
  }
  try {
    await change('replace', (isVoter) => !isVoter)
    await change('voter', (isVoter) => isVoter)
  } finally {
    await client.close()
  }
}
