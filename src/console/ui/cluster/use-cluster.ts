import { useEffect, useState } from 'preact/hooks'
import { type ClusterResponse, type Sample, withActivity } from '../../cluster/messages.ts'
import { call, type CallError, nextPoll } from '../calls.ts'

/** The polling interval: short enough to show a failed node within a second. */
const POLL_MS = 800

/** The serving node is considered disconnected if it does not respond within this time. */
const TIMEOUT_MS = 3000

/** Requests overlap by this much, so that a slow network leaves no gaps in the plots. */
const OVERLAP_MS = 300

/** The latest response, with the activity accumulated from all responses. */
export interface ClusterState extends ClusterResponse {
  /** In milliseconds since the Unix epoch. */
  readonly at: number
  readonly samples: ReadonlyMap<string, readonly Sample[]>
}

/** Polls the cluster. After the first response, it requests only new activity. */
export function useCluster(): { readonly overview?: ClusterState; readonly error?: CallError } {
  const [state, setState] = useState<ReturnType<typeof useCluster>>({})
  useEffect(() => {
    let isMounted = true
    const poll = async (): Promise<void> => {
      let overview: ClusterState | undefined
      while (isMounted) {
        // The clock was set back.
        if (overview && overview.at > Date.now()) overview = undefined
        try {
          const response = await (overview
            ? call(
                'cluster',
                { sinceMs: Date.now() - overview.at + OVERLAP_MS },
                AbortSignal.timeout(TIMEOUT_MS),
              )
            : call('cluster', {}))
          overview = mergeResponse(overview, response, Date.now())
          setState({ overview })
        } catch (error) {
          setState((previous) => ({ ...previous, error: error as CallError }))
        }
        await nextPoll(POLL_MS)
      }
    }
    void poll()
    return () => (isMounted = false)
  }, [])
  return state
}

function mergeResponse(
  overview: ClusterState | undefined,
  response: ClusterResponse,
  at: number,
): ClusterState {
  const samples = new Map(
    response.nodes.map(({ id, activity }) => [
      id,
      withActivity(overview?.samples.get(id) ?? [], activity, at),
    ]),
  )
  return { ...response, at, samples }
}
