import { useState } from 'preact/hooks'
import { call } from '../calls.ts'
import { Confirm, type DialogCallbacks } from '../keys/confirm.tsx'
import type { ClusterState } from './use-cluster.ts'

/** A dialog that hands leadership to another voter. */
export function TransferLeadership({
  overview: { nodes, leader },
  ...callbacks
}: DialogCallbacks & { readonly overview: ClusterState }) {
  const [to, setTo] = useState('')
  // The chosen node stays in the list, so that the dialog always shows what it will send.
  const candidates = nodes.filter(
    ({ id, reachable, isLearner }) => id === to || (id !== leader && reachable && !isLearner),
  )
  const isPossible = leader !== null && candidates.length > 0
  return (
    <Confirm
      title="Transfer leadership"
      action="Transfer"
      command={isPossible ? { line: `balsa transfer-leader ${to}`.trim() } : undefined}
      run={async () => `Transferred leadership to ${(await call('transferLeader', { to })).leader}.`}
      {...callbacks}
    >
      <p>
        {isPossible
          ? `${leader} is the leader. Writes pause briefly while another node takes over.`
          : 'A transfer needs a leader and another reachable voter.'}
      </p>
      <label class="cluster-successor">
        New leader
        <select value={to} onChange={(event) => setTo(event.currentTarget.value)}>
          <option value="">Any ready node</option>
          {candidates.map(({ id }) => (
            <option key={id} value={id}>
              {id}
            </option>
          ))}
        </select>
      </label>
    </Confirm>
  )
}
