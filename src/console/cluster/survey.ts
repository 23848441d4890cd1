import { textOf } from '../../health/conditions.ts'
import {
  explainMissingStatus,
  type MissingStatus,
  PEER_STATUS_TIMEOUT_MS,
} from '../../health/missing-status.ts'
import { waitAtMost, type Clock } from '../../common/clock.ts'
import { ACTIVITY_RETENTION_MS } from '../../health/activity.ts'
import { conditionOf, problemsOf } from '../../health/problems.ts'
import { archiveOf, followStatusOf, lagOf, leaderOf } from '../../health/progress.ts'
import { status as grpcStatus } from '../../rpc/status.ts'
import type { PeerStatus, StatusRequest, StatusResponse } from '../../wire/admin/cluster.ts'
import {
  type ClusterOverview,
  type NodeDetails,
  type NodeOverview,
  type Sample,
  withActivity,
} from './messages.ts'

/** Each node is polled at most once per this interval, unless the leader or a connection changes. */
const FRESH_MS = 1000

/** How long a request waits for the nodes. Later responses are used for the next request. */
const WAIT_MS = 150

type Peer = Pick<PeerStatus, 'id' | 'clientAddress' | 'connected' | 'refusal'>
type Health = Pick<NodeOverview, 'reachable' | 'health' | 'condition'>

export interface SurveyDeps {
  readonly clock: Clock
  /** Returns this node's local view of the cluster. */
  readonly view: () => {
    readonly id: string
    readonly term: number
    readonly leader: string | undefined
    readonly peers: readonly Peer[]
  }
  readonly learners: () => readonly string[]
  /** Requests the status of a node, possibly this one. Rejects with an error that has a gRPC `code`. */
  readonly fetchStatus: (id: string, request: StatusRequest, timeoutMs: number) => Promise<StatusResponse>
}

/** The latest information from a node. */
interface Report {
  status?: StatusResponse | undefined
  failure?: 'late' | 'refused' | undefined
  isPending: boolean
  samples: readonly Sample[]
}

/**
 * Collects the status of all nodes, shared by all open pages. It has no timer, so nodes are polled only while a page
 * is open.
 */
export class ClusterSurvey {
  readonly #deps: SurveyDeps
  #reports = new Map<string, Report>()
  #round = { at: -Infinity, situation: '', done: Promise.resolve() }

  constructor(deps: SurveyDeps) {
    this.#deps = deps
  }

  /** Returns the cluster overview, with the activity received in the last `sinceMs`. */
  async overview(sinceMs: number): Promise<ClusterOverview> {
    const { clock } = this.#deps
    // Check the connections on every call, because a connection drops immediately when its process dies.
    const { id: self, peers, ...own } = this.#deps.view()
    const members = [{ id: self, clientAddress: '', connected: true, refusal: '' }, ...peers]
    const situation = JSON.stringify([own.term, own.leader, members])
    if (situation !== this.#round.situation || clock.now() - this.#round.at >= FRESH_MS)
      this.#round = { at: clock.now(), situation, done: waitAtMost(clock, WAIT_MS, this.#pollAll(members)) }
    const reports = this.#reports
    await this.#round.done

    const responses = members.flatMap(({ id, connected }) => (connected && reports.get(id)!.status) || [])
    const term = Math.max(own.term, ...responses.map((response) => response.term))
    const leader = leaderOf(responses, term)
    const responseOf = (id: string | null) => responses.find((response) => response.id === id)
    const now = clock.now()
    const nodes = members.map((member): NodeOverview => {
      const { id } = member
      const { samples, failure } = reports.get(id)!
      const status = responseOf(id)
      const known = samples.findLastIndex(({ at, ageMs }) => at + ageMs < now - sinceMs)
      return {
        id,
        clientAddress: status?.clientAddress ?? member.clientAddress,
        isLearner: this.#deps.learners().includes(id),
        ...(status ? reportedHealth(status) : observedHealth(explainMissingStatus(member, failure, self))),
        lag: lagOf(id, responseOf(leader)),
        details: status && detailsOf(status),
        activity: samples
          .slice(known + 1)
          .map(({ at, ...rest }) => ({ ...rest, ageMs: Math.round(now - at) })),
      }
    })
    nodes.sort((a, b) => (a.id < b.id ? -1 : 1))
    const health = { leader, nodes: nodes.map((node) => ({ ...responseOf(node.id), ...node })) }
    const problems = problemsOf(health)
    return {
      self,
      leader,
      term,
      nodes,
      problems,
      archive: archiveOf(health),
      standby: followStatusOf(health),
    }
  }

  async #pollAll(members: readonly Peer[]): Promise<void> {
    this.#reports = new Map(
      members.map(({ id }) => [id, this.#reports.get(id) ?? { isPending: false, samples: [] }]),
    )
    await Promise.all(members.map((member) => this.#poll(member, this.#reports.get(member.id)!)))
  }

  async #poll({ id, connected }: Peer, report: Report): Promise<void> {
    if (!connected) report.status = report.failure = undefined
    if (!connected || report.isPending) return
    const { clock, fetchStatus } = this.#deps
    const missingMs = clock.now() - (report.samples.at(-1)?.at ?? -Infinity)
    report.isPending = true
    try {
      report.status = await fetchStatus(
        id,
        { activityMs: Math.round(Math.min(missingMs, ACTIVITY_RETENTION_MS)) },
        PEER_STATUS_TIMEOUT_MS,
      )
      report.samples = withActivity(report.samples, report.status.activity, clock.now())
    } catch (error) {
      report.status = undefined
      report.failure = (error as { code?: number }).code === grpcStatus.DEADLINE_EXCEEDED ? 'late' : 'refused'
    }
    report.isPending = false
  }
}

function reportedHealth({ health, conditions }: StatusResponse): Health {
  return { reachable: true, health, condition: conditionOf({ reachable: true, health, conditions }) }
}

function observedHealth(finding: MissingStatus): Health {
  return { reachable: finding.kind === 'connected', health: textOf(finding), condition: finding.kind }
}

function detailsOf({ role, version, lastApplied, revision, disk }: StatusResponse): NodeDetails {
  return { role, version, lastApplied, revision, disk }
}
