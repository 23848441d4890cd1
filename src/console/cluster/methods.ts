import { InvalidArgumentError } from '../../errors.ts'
import { statusMethod } from '../../wire/services.ts'
import type { ConsoleDeps, Methods } from '../method.ts'
import { ClusterSurvey } from './survey.ts'

/** Returns the API method for the Cluster page. Like `balsa status`, it requires no key permissions. */
export function clusterMethods({
  config,
  description,
  replica,
  channels,
  readStatus,
  clock,
}: ConsoleDeps): Methods<'cluster'> {
  const survey = new ClusterSurvey({
    clock,
    view: () => replica.view(),
    learners: () => description.members.configuration.learners,
    fetchStatus: (id, request, timeoutMs) =>
      id === config.id ? readStatus(request) : channels.invoke(statusMethod, request, id, timeoutMs),
  })
  return {
    cluster({ sinceMs = Infinity }) {
      if (typeof sinceMs !== 'number' || sinceMs < 0)
        throw new InvalidArgumentError('sinceMs must be a non-negative number of milliseconds')
      return survey.overview(sinceMs)
    },
  }
}
