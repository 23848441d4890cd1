import './cluster.css'
import { useState } from 'preact/hooks'
import { formatBytes, formatCount } from '../../../common/format.ts'
import { type ActivityMetric, metricOf, formatMetric } from '../../../health/activity.ts'
import { remedyOf } from '../../../health/conditions.ts'
import { summaryOf } from '../../../health/summaries.ts'
import type { Session } from '../../api.ts'
import type { NodeOverview } from '../../cluster/messages.ts'
import { ErrorNotice } from '../components.tsx'
import { addressOf, OtherNodes } from '../other-nodes.tsx'
import type { PageProps } from '../route.ts'
import { Facts } from './facts.tsx'
import { Plots, Swatch } from './plots.tsx'
import { TransferLeadership } from './transfer.tsx'
import { type ClusterState, useCluster } from './use-cluster.ts'
import { localTime } from '../keys/when.tsx'

/** The Cluster page: the nodes, their health and their load. */
export function ClusterPage({ session }: PageProps) {
  const { overview, error } = useCluster()
  const isDisconnected = overview !== undefined && error?.code === 'DISCONNECTED'
  const [isTransferring, setTransferring] = useState(false)
  const [message, setMessage] = useState('')
  return (
    <div class="cluster">
      <header class="page-head">
        <h1>Cluster</h1>
        <span class="page-done" aria-live="polite">
          {message}
        </span>
        {overview?.mayTransfer && overview.nodes.length > 1 && (
          <button onClick={() => setTransferring(true)}>Transfer leadership…</button>
        )}
      </header>
      {overview && isTransferring && (
        <TransferLeadership overview={overview} onDone={setMessage} onClose={() => setTransferring(false)} />
      )}
      {isDisconnected ? (
        <DisconnectedNotice overview={overview} session={session} />
      ) : (
        <ErrorNotice error={error} />
      )}
      {overview && !error && <Summary overview={overview} />}
      {overview && (
        <div class={error && 'cluster-stale'}>
          <div class="cluster-nodes">
            {overview.nodes.map((node, index) => (
              <NodeCard key={node.id} address={addressOf(node.id, session)} {...{ node, index, overview }} />
            ))}
          </div>
          <Facts overview={overview} />
          <Plots overview={overview} />
        </div>
      )}
    </div>
  )
}

function Summary({ overview }: { readonly overview: ClusterState }) {
  const leader = overview.nodes.find(({ id, reachable }) => id === overview.leader && reachable)
  const tone = overview.problems.length === 0 ? 'good' : 'warn'
  // Node-specific problems are shown on the node's card.
  const problems = overview.problems.filter(({ node }) => node === undefined)
  return (
    <div role="status">
      <p class={`notice ${leader ? tone : 'bad'}`}>
        {overview.leader && !leader
          ? `${overview.leader}, the leader in term ${overview.term}, is not responding.`
          : summaryOf(overview)}
      </p>
      {problems.map(({ message }) => (
        <p class="notice bad">{message}</p>
      ))}
      <Remedies kinds={problems.map(({ kind }) => kind)} />
    </div>
  )
}

function DisconnectedNotice({
  overview: { self, nodes, at },
  session,
}: {
  readonly overview: ClusterState
  readonly session: Session
}) {
  // Behind a tunnel or a proxy, the node itself may be healthy.
  const silent = addressOf(self, session) ? `${self}, which serves this page,` : location.host
  return (
    <p class="notice bad cluster-lost" role="alert">
      <strong>{silent} is not responding.</strong> Showing data as of {localTime(at)}. Reconnecting…{' '}
      <OtherNodes
        session={session}
        wasUp={({ id }) => nodes.some((node) => node.id === id && node.reachable)}
      />
    </p>
  )
}

function NodeCard({
  node,
  address,
  index,
  overview,
}: {
  readonly node: NodeOverview
  readonly address: string | undefined
  readonly index: number
  readonly overview: ClusterState
}) {
  const { id, condition, details, lag } = node
  const tone = condition === 'serving' ? 'good' : condition === 'connected' ? 'warn' : 'bad'
  const problems = overview.problems.filter((problem) => problem.node === id)
  const isLeader = id === overview.leader && node.reachable
  const role = isLeader ? 'leader' : node.isLearner ? 'learner' : details?.role.replace('preC', 'pre-c')
  const figure = (name: ActivityMetric) =>
    formatMetric(name, metricOf(overview.samples.get(id)?.at(-1), name))
  const disk = details?.disk
  const stats = {
    ...((details || lag !== undefined) && {
      Lag: lag === undefined ? undefined : `${formatCount(lag)} ${lag === 1 ? 'entry' : 'entries'}`,
    }),
    ...(details && {
      Applied: formatCount(details.lastApplied),
      Revision: formatCount(details.revision),
      Memory: figure('memoryBytes'),
      'On disk': disk && formatBytes(disk.logBytes + disk.stateBytes),
      Version: details.version,
    }),
  }
  return (
    <section class={`card cluster-node ${tone} ${isLeader ? 'leads' : ''}`} aria-label={`Node ${id}`}>
      <header>
        <Swatch index={index} />
        <h2>{id}</h2>
        {role && <span class={isLeader ? 'badge accent' : 'badge'}>{role}</span>}
        <span class={`badge ${tone}`}>{condition}</span>
      </header>
      <p class="muted">
        {address ?? (node.clientAddress && `advertises ${node.clientAddress}`)}
        {id === overview.self && ' · serving this page'}
      </p>
      {problems.map(({ kind, message }) => (
        <p class={`notice ${kind === condition ? tone : 'warn'}`}>{message}</p>
      ))}
      <Remedies kinds={[condition, ...problems.map(({ kind }) => kind)]} />
      <dl>
        {Object.entries(stats).map(([name, value]) => (
          <div>
            <dt>{name}</dt>
            <dd>{value ?? '-'}</dd>
          </div>
        ))}
      </dl>
      {disk && (
        <p class="muted cluster-disk">
          <svg aria-hidden="true">
            <rect height="100%" width={`${100 - (100 * disk.freeBytes) / (disk.totalBytes || Infinity)}%`} />
          </svg>
          {formatBytes(disk.freeBytes)} free of {formatBytes(disk.totalBytes)}
        </p>
      )}
    </section>
  )
}

function Remedies({ kinds }: { readonly kinds: readonly string[] }) {
  const remedies = new Set(kinds.flatMap((kind) => remedyOf(kind) ?? []))
  return (
    <>
      {[...remedies].map((remedy) => (
        <p class="muted">{remedy.split('`').map((part, i) => (i % 2 === 1 ? <code>{part}</code> : part))}</p>
      ))}
    </>
  )
}
