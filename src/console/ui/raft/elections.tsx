import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { Election, ElectionEvent } from '../../raft/types.ts'
import { replayScene, Ring } from './ring.tsx'
import { isUnanswered, messageOf, outcomeOf, describeEvent } from './labels.ts'
import { formatElapsed } from '../../../common/format.ts'

/** How long a replay shows each step. */
const STEP_MS = 1200

/** Shows the latest election, or an earlier one that the user selects. */
export function Elections({ elections, now }: { elections: readonly Election[]; now: number }): JSX.Element {
  const [selected, setSelected] = useState<number>()
  const election = elections.find(({ term }) => term === selected) ?? elections[0]
  return (
    <section class="card" aria-labelledby="raft-elections">
      <div class="raft-head">
        <h2 id="raft-elections">Leader election</h2>
        <div class="raft-buttons" role="group" aria-label="Terms">
          {elections.map(({ term }, index) => (
            <button
              key={term}
              type="button"
              aria-pressed={term === election?.term}
              onClick={() => setSelected(index === 0 ? undefined : term)}
            >
              Term {term}
            </button>
          ))}
        </div>
      </div>
      {election ? (
        <Steps key={election.term} {...{ election, now }} />
      ) : (
        <p>No running node has recorded an election.</p>
      )}
    </section>
  )
}

/** Shows one election as a sequence diagram, with a slow-motion replay. */
function Steps({ election, now }: { election: Election; now: number }): JSX.Element {
  const { events } = election
  const last = events.length - 1
  const [selected, setSelected] = useState(Infinity)
  const [playing, setPlaying] = useState(false)
  const step = Math.min(selected, last)
  useEffect(() => {
    if (!playing) return undefined
    const timer = setTimeout(() => (step < last ? setSelected(step + 1) : setPlaying(false)), STEP_MS)
    return () => clearTimeout(timer)
  }, [playing, step, last])
  const toggle = (): void => {
    if (!playing && step === last) setSelected(0)
    setPlaying(!playing)
  }
  const ids = [...new Set(events.flatMap(({ node, other }) => [node, other ?? node]))]
  ids.sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const startedAt = events[0]!.at
  const description = describeEvent(events[step]!, election)
  return (
    <>
      <p>
        <strong>{outcomeOf(election)}</strong>{' '}
        <span class="raft-note">{formatElapsed(now - startedAt, 0)} ago</span>
      </p>
      <div class="raft-split">
        <div>
          <Ring scene={replayScene(ids, election, step)} label={description} />
          <div class="raft-buttons">
            <button type="button" onClick={toggle}>
              {playing ? 'Pause replay' : 'Replay in slow motion'}
            </button>
            <input
              type="range"
              aria-label="Step"
              aria-valuetext={description}
              min={0}
              max={last}
              value={step}
              onInput={({ currentTarget }) => setSelected(currentTarget.valueAsNumber)}
            />
          </div>
          <p class="raft-note">
            A server has one vote per term, and grants it only to a candidate whose log is at least as
            up-to-date as its own. A pre-vote comes first, so a server that cannot win does not disrupt the
            cluster.
          </p>
        </div>
        <div class="raft-scroll" tabIndex={0} role="group" aria-label="Election steps">
          <table class="raft-steps">
            <thead>
              <tr>
                <th scope="col">Elapsed</th>
                <th scope="col">
                  <div class="raft-lanes">
                    {ids.map((id) => (
                      <span key={id}>{id}</span>
                    ))}
                  </div>
                </th>
                <th scope="col">Event</th>
              </tr>
            </thead>
            <tbody>
              {events.map((event, index) => (
                <tr key={index} aria-current={index === selected ? 'step' : undefined}>
                  <td>{formatElapsed(event.at - startedAt, 1)}</td>
                  <td>
                    <Lanes {...{ ids, event }} unanswered={isUnanswered(event, election)} />
                  </td>
                  <td>{describeEvent(event, election)}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      </div>
    </>
  )
}

const [LANE, ROW] = [88, 30]

/** Draws one row of the sequence diagram. The text next to it conveys the same information. */
function Lanes({
  ids,
  event,
  unanswered,
}: {
  ids: readonly string[]
  event: ElectionEvent
  unanswered: boolean
}): JSX.Element {
  const xOf = (id: string): number => (ids.indexOf(id) + 0.5) * LANE
  const [from, to] = [xOf(event.node), xOf(event.other ?? event.node)]
  const message = messageOf(event)
  const back = to > from ? -8 : 8
  const kind = unanswered ? 'lost' : event.type === 'voteReply' && event.granted ? 'vote' : 'message'
  return (
    <svg width={ids.length * LANE} height={ROW} aria-hidden="true">
      {ids.map((id) => (
        <path key={id} class="raft-lifeline" d={`M${xOf(id)},0 v${ROW}`} />
      ))}
      {message === undefined ? (
        <g class="raft-figure" data-role={event.type === 'preCandidate' ? 'candidate' : event.type}>
          <circle cx={from} cy={ROW / 2} r={6} />
        </g>
      ) : (
        <g class="raft-arrow" data-kind={kind}>
          <path d={`M${from},21 H${to}`} />
          <polygon points={`${to},21 ${to + back},17 ${to + back},25`} />
          <text x={from + (Math.sign(to - from) * LANE) / 2} y={14}>
            {message}
          </text>
        </g>
      )}
    </svg>
  )
}
