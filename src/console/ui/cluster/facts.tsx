import type { ComponentChildren } from 'preact'
import { formatBytes, formatCount, formatDuration } from '../../../common/format.ts'
import { isArchiveFailing, isStandbyFailing, isStandbyLagging } from '../../../health/progress.ts'
import { describeArchive, describeStandby } from '../../../health/summaries.ts'
import type { ClusterState } from './use-cluster.ts'
import { localTime } from '../keys/when.tsx'

/** What applies to the whole cluster: totals, access control, the archive, and the source of a standby. */
export function Facts({ overview }: { readonly overview: ClusterState }) {
  const { totals, hasAccessControl } = overview
  const figures = {
    Keys: totals.keys === undefined ? '-' : formatCount(totals.keys),
    Data: formatBytes(totals.liveBytes),
    History: formatBytes(totals.historyBytes),
    Leases: formatCount(totals.leases),
    Sessions: formatCount(totals.sessions),
  }
  return (
    <div class="cluster-facts">
      <Fact title="Totals">
        <dl>
          {Object.entries(figures).map(([name, value]) => (
            <div>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ))}
        </dl>
      </Fact>
      {hasAccessControl ? (
        <Fact title="Access control" state="on" tone="good">
          <p class="muted">Clients must log in, and can use only the keys that their roles allow.</p>
        </Fact>
      ) : (
        <Fact title="Access control" state="off" tone="warn">
          <p class="muted">
            Anyone who can reach a node can read and change every key. See <code>balsa help auth</code>.
          </p>
        </Fact>
      )}
      <Archive archive={overview.archive} />
      {overview.isStandby && <Standby standby={overview.standby} />}
    </div>
  )
}

function Archive({ archive }: Pick<ClusterState, 'archive'>) {
  if (archive === undefined)
    return (
      <Fact title="Archive" state="off">
        <p class="muted">
          Changes are not backed up continuously. See <code>balsa help archive</code>.
        </p>
      </Fact>
    )
  const isFailing = isArchiveFailing(archive)
  const keys = archive.recipients.length
  return (
    <Fact title="Archive" state={isFailing ? 'failing' : 'on'} tone={isFailing ? 'bad' : 'good'}>
      <p>{describeArchive(archive)}</p>
      <p class="muted">
        {archive.baseAtMs > 0 && `Last base backup: ${localTime(archive.baseAtMs)}. `}
        Restore points are kept for {formatDuration(archive.keepMs)}.
      </p>
      <p class="muted" title={archive.recipients.join('\n')}>
        {keys === 0
          ? 'Not encrypted by Balsa.'
          : `Encrypted to ${keys} public ${keys === 1 ? 'key' : 'keys'}.`}
      </p>
    </Fact>
  )
}

function Standby({ standby }: Pick<ClusterState, 'standby'>) {
  if (standby === undefined)
    return (
      <Fact title="Standby" state="unknown" tone="warn">
        <p>Read-only. Only the leader knows how far behind the source this cluster is.</p>
      </Fact>
    )
  const [state, tone] = isStandbyFailing(standby)
    ? [standby.stopped ? 'stopped' : 'stalled', 'bad']
    : standby.copying || isStandbyLagging(standby)
      ? [standby.copying ? 'copying' : 'behind', 'warn']
      : ['following', 'good']
  return (
    <Fact title="Standby" state={state} tone={tone}>
      <p>{describeStandby(standby)}</p>
    </Fact>
  )
}

interface FactProps {
  readonly title: string
  readonly state?: string
  readonly tone?: string
  readonly children: ComponentChildren
}

function Fact({ title, state, tone = '', children }: FactProps) {
  return (
    <section class="card cluster-fact" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {state && <span class={`badge ${tone}`}>{state}</span>}
      </header>
      {children}
    </section>
  )
}
