import './raft.css'
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { Session } from '../../api.ts'
import type { NodeAction, RaftResponse, ShownNode } from '../../raft/types.ts'
import { call, forgetToken, issuedToken, useCall } from '../calls.ts'
import { ErrorNotice } from '../components.tsx'
import { addressOf } from '../other-nodes.tsx'
import { hrefOnNode, type PageProps } from '../route.ts'
import { Elections } from './elections.tsx'
import { Logs } from './logs.tsx'
import { liveScene, Ring } from './ring.tsx'
import { outcomeOf, roleOf, summaryOf } from './labels.ts'

/** The polling intervals. Only one window has focus, so many windows cost little more than one. */
const [FOCUSED_MS, UNFOCUSED_MS] = [500, 1500]

/** The Raft page. */
export function RaftPage({ session }: PageProps): JSX.Element {
  const { data, error } = useCall('raft', {}, document.hasFocus() ? FOCUSED_MS : UNFOCUSED_MS)
  const [frozen, setFrozen] = useState<RaftResponse>()
  const overview = frozen ?? data
  return (
    <div class="raft">
      <div class="raft-head">
        <div>
          <h1>Raft, live</h1>
          <span class="muted" role="status">
            {frozen && 'Paused. '}
            {overview ? summaryOf(overview) : 'Contacting nodes…'}
          </span>
        </div>
        <button type="button" onClick={() => setFrozen(frozen ? undefined : data)}>
          {frozen ? 'Resume' : 'Pause'} updates
        </button>
      </div>
      {error?.code !== 'DISCONNECTED' && <ErrorNotice error={error} />}
      {overview && (
        <>
          <Servers overview={overview} session={session} onAction={() => setFrozen(undefined)} />
          <Logs nodes={overview.nodes} />
          <Elections elections={overview.elections} now={overview.now} />
        </>
      )}
    </div>
  )
}

const VARIABLES = ['currentTerm', 'votedFor', 'commitIndex', 'matchIndex'] as const

function Servers({
  overview,
  session,
  onAction,
}: {
  overview: RaftResponse
  session: Session
  onAction: () => void
}): JSX.Element {
  const { nodes, self, mayControl, elections } = overview
  const [error, setError] = useState<Error>()
  const act = async (id: string, action: NodeAction): Promise<void> => {
    onAction()
    setError(undefined)
    try {
      const { moveTo } = await call('controlNode', { id, action, issuedToken: issuedToken() })
      if (moveTo === undefined) return
      forgetToken()
      location.href = hrefOnNode(moveTo, session)
    } catch (failure) {
      setError(failure as Error)
    }
  }
  const followers = nodes.flatMap(({ contact, state }) => (contact === 'up' && state ? state.followers : []))
  return (
    <section class="card raft-split" aria-labelledby="raft-servers">
      <Ring scene={liveScene(nodes)} label={nodes.map((node) => `${node.id}: ${roleOf(node)}`).join(', ')} />
      <div>
        <h2 id="raft-servers">Servers</h2>
        <ErrorNotice error={error} />
        <div class="raft-scroll" tabIndex={0} role="group" aria-label="Server state">
          <table class="raft-servers">
            <thead>
              <tr>
                <th scope="col">Server</th>
                {mayControl && <th scope="col">Actions</th>}
                {VARIABLES.map((name) => (
                  <th key={name} scope="col">
                    {name}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {nodes.map((node) => {
                const { id, state, contact } = node
                const role = roleOf(node)
                return (
                  <tr key={id} data-contact={contact}>
                    <th scope="row">
                      {id}{' '}
                      <span class={`badge ${contact !== 'up' ? 'bad' : role === 'leader' ? 'accent' : ''}`}>
                        {role}
                      </span>
                    </th>
                    {mayControl && (
                      <td>
                        <Controls {...{ node, act }} />
                      </td>
                    )}
                    <td>{state?.currentTerm ?? '–'}</td>
                    <td>{state?.votedFor ?? '–'}</td>
                    <td>{state?.reached.committed ?? '–'}</td>
                    <td>{followers.find((follower) => follower.id === id)?.matchIndex ?? '–'}</td>
                  </tr>
                )
              })}
            </tbody>
          </table>
        </div>
        {elections[0] && <p>{outcomeOf(elections[0])}</p>}
        <p class="raft-note">
          {mayControl
            ? `Crash kills the process, so a leader's followers have to detect the failure. Stop lets a leader hand over first. If you crash or stop ${self}, this page ${addressOf(self, session) ? 'switches to another node' : 'loses its connection'}.`
            : 'In a cluster from balsa cluster start, an administrator can stop and start nodes here.'}
          {nodes.some(({ contact }) => contact === 'silent') && ' A node with no report is hung.'}
        </p>
      </div>
    </section>
  )
}

function Controls({
  node: { id, contact },
  act,
}: {
  node: ShownNode
  act: (id: string, action: NodeAction) => Promise<void>
}): JSX.Element {
  const labels = contact === 'down' ? ['Start'] : ['Crash', 'Stop']
  // Without `key` props, the first button remains the same element and keeps focus.
  return (
    <div class="raft-controls">
      {labels.map((label) => (
        <button
          type="button"
          aria-label={`${label} ${id}`}
          onClick={() => void act(id, label.toLowerCase() as NodeAction)}
        >
          {label}
        </button>
      ))}
    </div>
  )
}
