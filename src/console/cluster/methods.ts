import { InvalidArgumentError } from '../../common/errors.ts'
import { ADMIN_ONLY, ANY_USER } from '../../kv/access/permissions.ts'
import type { Replica } from '../../replica/replica.ts'
import { transferAtLeader } from '../../api/balsa/cluster-service.ts'
import { toError } from '../../wire/errors/error-detail.ts'
import { WHOLE_RANGE } from '../../wire/keys/range.ts'
import { statusMethod } from '../../wire/services.ts'
import type { ConsoleDeps, Methods } from '../method.ts'
import type { ClusterTotals } from './messages.ts'
import { ClusterSurvey } from './survey.ts'
import type { CallerIdentity } from '../../kv/access/identity.ts'

const ALL_KEYS = Object.freeze({ from: new Uint8Array(0), to: undefined })

/** Returns the API methods for the Cluster page. Like `balsa status`, the overview requires no key permissions. */
export function clusterMethods({
  config,
  description,
  replica,
  router,
  channels,
  readStatus,
  clock,
}: ConsoleDeps): Methods<'cluster' | 'transferLeader'> {
  const survey = new ClusterSurvey({
    clock,
    view: () => replica.view(),
    learners: () => description.members.configuration.learners,
    fetchStatus: (id, request, timeoutMs) =>
      id === config.id ? readStatus(request) : channels.invoke(statusMethod, request, id, timeoutMs),
  })
  const transfer = transferAtLeader(replica)
  return {
    async cluster({ sinceMs = Infinity }, { user }) {
      if (typeof sinceMs !== 'number' || sinceMs < 0)
        throw new InvalidArgumentError('sinceMs must be a non-negative number of milliseconds')
      return {
        ...(await survey.overview(sinceMs)),
        totals: totalsOf(replica, user),
        hasAccessControl: replica.accessControl.enabled,
        isStandby: replica.machine.archiveAndStandby.following !== undefined,
        mayTransfer: replica.accessControl.refusalOf(user, ADMIN_ONLY) === undefined,
      }
    },

    transferLeader({ to }, caller) {
      if (typeof to !== 'string')
        throw new InvalidArgumentError('"to" must be a node id, or empty for any node')
      return new Promise((succeeded, reject) => {
        router.submit(transfer, { to }, caller, {
          succeeded,
          failed: (error) => reject(toError(error, { write: true })),
        })
      })
    },
  }
}

/** Reads the local state directly, so that an open page does not show up as load. */
function totalsOf({ machine, accessControl }: Replica, user: CallerIdentity): ClusterTotals {
  const mayCount =
    !machine.isBusy && accessControl.refusalOf(user, { ...ANY_USER, read: [ALL_KEYS] }) === undefined
  const counted = mayCount
    ? machine.readRange({ ...WHOLE_RANGE, ...ALL_KEYS, countOnly: true }, 0, Infinity).advance(Infinity)
    : undefined
  const { liveBytes, historyBytes } = machine.space
  return {
    keys: counted !== undefined && 'rest' in counted ? counted.rest.count : undefined,
    liveBytes,
    historyBytes,
    leases: machine.leases.size,
    sessions: machine.sessionCount,
  }
}
