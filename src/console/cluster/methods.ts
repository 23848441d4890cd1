import { InvalidArgumentError } from '../../errors.ts'
import { statusMethod } from '../../wire/services.ts'
import type { ConsoleParts, Methods } from '../method.ts'
import { ClusterSurvey } from './survey.ts'

/** Returns the API method for the Cluster page. Like `balsa status`, it requires no key permissions. */
export function clusterMethods({
  config,
  description,
  replica,
  channels,
  readStatus,
  clock,
}: ConsoleParts): Methods<'cluster'> {
  const survey = new ClusterSurvey({
    clock,
    view: () => replica.view(),
    learners: () => description.members.configuration.learners,
    ask: (id, request, timeoutMs) =>
      id === config.id ? readStatus(request) : channels.ask(statusMethod, request, id, timeoutMs),
  })
  return {
    cluster({ sinceMs = Infinity }) {
      if (typeof sinceMs !== 'number' || sinceMs < 0)
        throw new InvalidArgumentError('sinceMs must be a non-negative number of milliseconds')
      return survey.overview(sinceMs)
    },
  }
}
