import { EntryKind, type Proposal } from '../../../raft/types.ts'
import { readIdentity } from '../../../wire/log/command.ts'
import { keyString } from '../../../wire/keys/transaction.ts'
import { encodeRecovery } from '../../../wire/exchange/fast-writes.ts'
import { majorityOf } from '../../../raft/voting/quorum.ts'

/**
 * Builds the first entry of a leader's term. It recovers the fast writes that may have been acknowledged without
 * reaching any surviving log: those held by enough of the leader's voters. If there are none, it is a no-op.
 *
 * Some may already be in the log; sessions deduplicate those. No two modify the same key, so they are unordered and
 * share one revision.
 *
 * @param held the commands that each voter held when it voted, for exactly a majority of voters
 * @param voters the total number of voters
 */
export function firstEntry(held: readonly (readonly Uint8Array[])[], voters: number): Proposal {
  const holders = new Map<string, { readonly command: Uint8Array; count: number }>()
  for (const commands of held) {
    for (const command of commands) {
      const name = keyString(command)
      const existing = holders.get(name)
      if (existing === undefined) holders.set(name, { command, count: 1 })
      else existing.count++
    }
  }
  const threshold = recoveryThreshold(voters)
  const recovered = [...holders.values()].filter(({ count }) => count >= threshold)
  if (recovered.length === 0) return { kind: EntryKind.NoOp, data: new Uint8Array(0) }
  const commands = recovered.map(({ command }) => command)
  return { kind: EntryKind.Recovery, data: encodeRecovery(bySequence(commands)) }
}

/**
 * Sorts each session's commands by sequence number. A later command may acknowledge the responses to earlier ones,
 * which would then no longer be applied.
 */
function bySequence(commands: readonly Uint8Array[]): Uint8Array[] {
  const identified = commands.map((command) => ({ command, ...readIdentity(command) }))
  identified.sort((a, b) => a.session - b.session || a.sequence - b.sequence)
  return identified.map(({ command }) => command)
}

/**
 * The number of nodes, including the leader, that must hold a fast write for it to complete: 3 of 3, 4 of 5, 6 of 7.
 * More than half of any majority then holds it, which is what a new leader checks for (see `recoveryThreshold`).
 *
 * The rule is from Ganesan et al., Exploiting Nil-Externality for Fast Replicated Storage, SOSP 2021.
 */
export function fastQuorum(voters: number): number {
  return voters - majorityOf(voters) + recoveryThreshold(voters)
}

/**
 * A write may have completed only if at least this many nodes in the majority that elected a leader hold it. That is
 * more than half of them. No node holds two writes to the same key at a time, so at most one of them can reach the
 * threshold.
 */
export function recoveryThreshold(voters: number): number {
  return Math.floor(majorityOf(voters) / 2) + 1
}
