import './cluster.css'
import {
  conditionOf,
  CURES,
  type Figure,
  figureOf,
  formatBytes,
  formatCount,
  formatFigure,
  summaryOf,
} from '../../../overview.ts'
import type { NodeOverview } from '../../cluster/messages.ts'
import { Problem } from '../components.tsx'
import { Plots, Swatch } from './plots.tsx'
import { type Seen, useCluster } from './use-cluster.ts'

/** The page Cluster: the nodes, their health and their load. */
export function ClusterPage() {
  const { seen, error } = useCluster()
  const isLost = seen !== undefined && error?.code === 'DISCONNECTED'
  return (
    <div class="cluster">
      <h1>Cluster</h1>
      {isLost ? <Lost seen={seen} /> : <Problem error={error} />}
      {seen && !error && <Summary seen={seen} />}
      {seen && (
        <div class={error && 'cluster-stale'}>
          <div class="cluster-nodes">
            {seen.nodes.map((node, index) => (
              <NodeCard key={node.id} {...{ node, index, seen }} />
            ))}
          </div>
          <Plots seen={seen} />
        </div>
      )}
    </div>
  )
}

function Summary({ seen }: { readonly seen: Seen }) {
  const leader = seen.nodes.find(({ id, reachable }) => id === seen.leader && reachable)
  const tone = seen.problems.length === 0 ? 'good' : 'warn'
  // The problems of a node are on its card.
  const problems = seen.problems.filter(({ node }) => node === undefined)
  return (
    <div role="status">
      <p class={`notice ${leader ? tone : 'bad'}`}>
        {seen.leader && !leader
          ? `${seen.leader}, the leader of term ${seen.term}, does not answer.`
          : summaryOf(seen)}
      </p>
      {problems.map(({ message }) => (
        <p class="notice bad">{message}</p>
      ))}
    </div>
  )
}

function Lost({ seen: { self, nodes, at } }: { readonly seen: Seen }) {
  const others = nodes.filter(({ id, clientAddress }) => id !== self && clientAddress !== '')
  return (
    <p class="notice bad cluster-lost" role="alert">
      <strong>{self}, which serves this page, does not answer.</strong> Below is what it saw at{' '}
      {new Date(at).toLocaleTimeString()}. Reconnecting…
      {others.length > 0 && ' Or open the console of another node:'}
      {others.map(({ id, clientAddress }) => (
        <a href={`${location.protocol}//${clientAddress}/console`}>{id}</a>
      ))}
    </p>
  )
}

function NodeCard({
  node,
  index,
  seen,
}: {
  readonly node: NodeOverview
  readonly index: number
  readonly seen: Seen
}) {
  const { id, details, lag } = node
  const condition = conditionOf(node)
  const tone = condition === 'serving' ? 'good' : condition === 'connected' ? 'warn' : 'bad'
  const problems = seen.problems.filter((problem) => problem.node === id)
  const leads = id === seen.leader && node.reachable
  const role = leads ? 'leader' : node.isLearner ? 'learner' : details?.role.replace('preC', 'pre-c')
  const figure = (name: Figure) => formatFigure(name, figureOf(seen.samples.get(id)?.at(-1), name))
  const disk = details?.disk
  const facts = {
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
  const cure = CURES[condition]
  return (
    <section class={`card cluster-node ${tone} ${leads ? 'leads' : ''}`} aria-label={`Node ${id}`}>
      <header>
        <Swatch index={index} />
        <h2>{id}</h2>
        {role && <span class={leads ? 'badge accent' : 'badge'}>{role}</span>}
        <span class={`badge ${tone}`}>{condition}</span>
      </header>
      <p class="muted">
        {node.clientAddress}
        {id === seen.self && ' · serves this page'}
      </p>
      {problems.map(({ kind, message }) => (
        <p class={`notice ${kind === 'certificate' ? 'warn' : tone}`}>{message}</p>
      ))}
      {cure && (
        <p class="muted">{cure.split('`').map((part, i) => (i % 2 === 1 ? <code>{part}</code> : part))}</p>
      )}
      <dl>
        {Object.entries(facts).map(([name, value]) => (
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
