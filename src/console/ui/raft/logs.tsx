import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { SHOWN_ENTRIES, type ShownNode, type Stage, STAGES } from '../../raft/types.ts'
import { roleOf } from './labels.ts'
import { formatElapsed } from '../../../common/format.ts'

const STAGE_NAMES: Readonly<Record<Stage, string>> = Object.freeze({
  appended: 'appended',
  stored: 'on disk',
  committed: 'committed',
  applied: 'applied',
})

/** The number of colors that terms cycle through. */
const TERM_COLORS = 5

/** Shows the tails of all logs stacked as in Figure 6 of the Raft paper, and the progress of one entry through them. */
export function Logs({ nodes }: { nodes: readonly ShownNode[] }): JSX.Element {
  // The selection keeps a copy of the nodes, so the entry stays readable after it scrolls out of view.
  const [selected, setSelected] = useState<{ index: number; nodes: readonly ShownNode[] }>()
  const last = Math.max(
    0,
    ...nodes.map(({ state, contact }) => (contact === 'up' && state ? state.reached.appended : 0)),
  )
  const first = Math.max(1, last - SHOWN_ENTRIES + 1)
  const indexes = Array.from({ length: SHOWN_ENTRIES }, (_, offset) => first + offset)
  return (
    <section class="card" aria-labelledby="raft-logs">
      <div class="raft-head">
        <h2 id="raft-logs">Log replication</h2>
        <span class="raft-note">
          Filled entries are committed, dashed ones are not yet. Select an index to follow its entry.
        </span>
      </div>
      <div class="raft-scroll raft-from-end">
        <table class="raft-logs">
          <thead>
            <tr>
              <th scope="col">Log index</th>
              {indexes.map((index) => (
                <th key={index} scope="col">
                  <button
                    type="button"
                    disabled={index > last}
                    aria-label={`Entry ${index}`}
                    aria-pressed={index === selected?.index}
                    onClick={() => setSelected(index === selected?.index ? undefined : { index, nodes })}
                  >
                    {index < 100_000 ? index : `…${String(index).slice(-4)}`}
                  </button>
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {nodes.map((node) => (
              <Log key={node.id} {...{ node, indexes }} />
            ))}
          </tbody>
        </table>
      </div>
      <EntryTimeline
        index={selected?.index ?? last}
        nodes={selected && selected.index < first ? selected.nodes : nodes}
      />
      {selected && (
        <button type="button" onClick={() => setSelected(undefined)}>
          Follow the newest entry
        </button>
      )}
    </section>
  )
}

function Log({ node, indexes }: { node: ShownNode; indexes: readonly number[] }): JSX.Element {
  const { id, state, contact } = node
  return (
    <tr data-contact={contact}>
      <th scope="row">
        {id} <span class="raft-note">{roleOf(node)}</span>
      </th>
      {state === undefined || state.reached.appended < indexes[0]! ? (
        <td colSpan={indexes.length} class="raft-note">
          {state
            ? `Its log ended at index ${state.reached.appended} when it last reported.`
            : 'Its log is unknown.'}
        </td>
      ) : (
        indexes.map((index) => {
          const entry = state.entries.find((each) => each.index === index)
          if (entry === undefined) return <td key={index} />
          const { term, kind } = entry
          const committed = index <= state.reached.committed
          return (
            <td key={index}>
              <div
                key={term}
                class="raft-entry"
                data-color={term % TERM_COLORS}
                data-committed={String(committed)}
                role="img"
                aria-label={`${kind || 'entry'} in term ${term}, ${committed ? '' : 'not '}committed`}
              >
                <small>term {term}</small>
                {kind || '·'}
              </div>
            </td>
          )
        })
      )}
    </tr>
  )
}

/** Shows when one entry reached each stage on each node. */
function EntryTimeline({ index, nodes }: { index: number; nodes: readonly ShownNode[] }): JSX.Element {
  const copies = nodes.map(({ state }) => state?.entries.find((entry) => entry.index === index))
  // An entry at the same index from an older term is a different entry, and will be overwritten.
  const term = Math.max(...copies.map((copy) => copy?.term ?? 0))
  const times = copies.map((copy) => (copy?.term === term ? copy.times : undefined))
  const all = times.flatMap((each) => Object.values(each ?? {}))
  const startedAt = Math.min(...all)
  const span = Math.max(...all) - startedAt || 1
  return (
    <>
      <p>
        <strong>Entry {index}.</strong>{' '}
        <span class="raft-note">
          {all.length === 0
            ? 'It was appended while this page was closed. Write a key to see timings for a new entry.'
            : 'The leader commits an entry from its own term once a majority has it on disk, then notifies the followers.'}
        </span>
      </p>
      <div class="raft-scroll" tabIndex={0} role="group" aria-label="Entry stages">
        <table class="raft-journey">
          <thead>
            <tr>
              <th scope="col">Server</th>
              {STAGES.map((stage) => (
                <th key={stage} scope="col">
                  <i data-stage={stage} /> {STAGE_NAMES[stage]}
                </th>
              ))}
              <th scope="col">Timeline</th>
            </tr>
          </thead>
          <tbody>
            {nodes.map(({ id, state }, row) => (
              <tr key={id}>
                <th scope="row">{id}</th>
                {STAGES.map((stage) => {
                  const at = times[row]?.[stage]
                  const done = times[row] !== undefined && index <= state!.reached[stage]
                  return (
                    <td key={stage}>
                      {at !== undefined ? formatElapsed(at - startedAt, 1) : done ? 'yes' : '–'}
                    </td>
                  )
                })}
                <td>
                  <div class="raft-track">
                    {Object.entries(times[row] ?? {}).map(([stage, at]) => (
                      <i
                        key={stage}
                        data-stage={stage}
                        style={{ left: `${(100 * (at - startedAt)) / span}%` }}
                      />
                    ))}
                  </div>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </>
  )
}
