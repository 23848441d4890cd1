import type { NodeId } from '../../../raft/types.ts'
import type { Replica } from '../../../replica/replica.ts'
import type { PeerChannels } from '../../../requests/peer-channels.ts'
import type { Router } from '../../../requests/router.ts'
import type { Admission } from '../../../requests/admission.ts'
import type { Scheduler } from '../../../common/scheduler.ts'

/** The parts of a node that its Exchange streams use. */
export interface ExchangeHost {
  readonly id: NodeId
  readonly replica: Pick<
    Replica,
    | 'machine'
    | 'applied'
    | 'cluster'
    | 'isLagging'
    | 'isStale'
    | 'leaderHint'
    | 'memberChanges'
    | 'status'
    | 'store'
    | 'waitsOnlyForDisks'
  >
  readonly router: Pick<Router, 'observer' | 'submit'>
  readonly admission: Admission
  readonly channels: Pick<PeerChannels, 'to'>
  readonly scheduler: Scheduler
}
