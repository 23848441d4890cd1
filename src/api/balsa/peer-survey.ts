import { type Clock, waitAtMost } from '../../common/clock.ts'
import { PEER_STATUS_TIMEOUT_MS } from '../../health/missing-status.ts'
import type { StatusResponse } from '../../wire/admin/cluster.ts'
import type { ReadStatus } from './cluster-service.ts'

export interface PeerSurveyDeps {
  readonly clock: Clock
  readonly peers: () => readonly { readonly id: string; readonly connected: boolean }[]
  readonly learners: () => readonly string[]
  readonly fetchStatus: (id: string, timeoutMs: number) => Promise<StatusResponse>
}

/** Adds the status of the other members on request, for a caller that may be able to reach only this node. */
export function withPeerSurvey(readOwn: ReadStatus, deps: PeerSurveyDeps): ReadStatus {
  // Status calls are never limited, so they share one request per peer.
  const pending = new Map<string, Promise<StatusResponse | undefined>>()
  const statusOf = (id: string): Promise<StatusResponse | undefined> => {
    const response =
      pending.get(id) ??
      deps
        .fetchStatus(id, PEER_STATUS_TIMEOUT_MS)
        .catch(() => undefined)
        .finally(() => pending.delete(id))
    pending.set(id, response)
    return response
  }
  return async (request) => {
    if (!request.surveyMs) return readOwn(request)
    const statuses: StatusResponse[] = []
    const polls = deps.peers().map(async ({ id, connected }) => {
      const status = connected ? await statusOf(id) : undefined
      if (status?.id === id) statuses.push(status)
    })
    const polled = Promise.all(polls).then(() => {})
    const [own] = await Promise.all([readOwn(request), waitAtMost(deps.clock, request.surveyMs, polled)])
    return { ...own, survey: { statuses, learners: deps.learners() } }
  }
}
