import { useLayoutEffect, useState } from 'preact/hooks'
import { formatTime, parseTime } from '../../../config/times.ts'
import type { Bytes, ChangedKey, ChangePeriod, MissingPeriod } from '../../keys/types.ts'
import { useCall } from '../calls.ts'
import { Dialog, EndpointsHint, ErrorNotice } from '../components.tsx'
import { type Column, Table } from '../table.tsx'
import { bytesOf, escapeKey } from './bytes.ts'
import { useChangedKeys } from './change-search.ts'
import { KEYS_PER_STEP } from './change-windows.ts'
import { changesCommand, type EquivalentCommand, undoCommand } from './commands.ts'
import { Diff } from './diff.tsx'
import { pluralize } from './labels.ts'
import { Name } from './name.tsx'
import { previewText } from './preview.ts'
import { Path } from './tree.tsx'
import { folderOf, linkTo, type UrlState } from './url-state.ts'
import { ToggleGroup } from './value.tsx'
import { localTime, When } from './when.tsx'

/** Stands for the start of the retained history. */
const ALL = 'all'
const PRESETS = ['5m', '15m', '1h', '1d', ALL] as const

/** The keys under a prefix that have changed since a time. It reads history, so it refreshes only on request. */
export function Changes({ place: { prefix, since } }: { place: UrlState }) {
  const [text, setText] = useState('')
  const [refreshes, setRefreshes] = useState(0)
  useLayoutEffect(() => setText(escapeKey(since)), [since])
  const show = (chosen: Bytes): void => {
    if (chosen === since) setRefreshes(refreshes + 1)
    else location.assign(linkTo({ prefix, since: chosen }))
  }
  const submit = (event: Event): void => {
    event.preventDefault()
    show(bytesOf(text.trim()) || since)
  }
  return (
    <section class="card keys-stack" aria-label="Changes">
      <div class="keys-bar">
        <Path prefix={prefix} since={since} />
        <a href={linkTo({ prefix })}>Back to the keys</a>
      </div>
      <form class="keys-bar keys-since" onSubmit={submit}>
        <label class="keys-field">
          Changes since
          <input
            value={text}
            placeholder="14:00, or 30m"
            spellcheck={false}
            onInput={(event) => setText(event.currentTarget.value)}
          />
        </label>
        <button>Show</button>
        <ToggleGroup<string> label="Period" options={PRESETS} chosen={since} onChoose={show} />
      </form>
      <Since key={JSON.stringify([prefix, since, refreshes])} prefix={prefix} since={since} />
    </section>
  )
}

function Since({ prefix, since }: { prefix: Bytes; since: string }) {
  const [sinceMs] = useState(() => parseSince(since))
  return sinceMs instanceof Error ? <ErrorNotice error={sinceMs} /> : <Period {...{ prefix, sinceMs }} />
}

function parseSince(since: string): number | undefined | Error {
  if (since === ALL) return undefined
  try {
    const ms = Math.max(0, parseTime(since))
    return ms > Date.now() ? new RangeError(`${localTime(ms)} is in the future. Enter an earlier time.`) : ms
  } catch (error) {
    return error as Error
  }
}

interface Query {
  readonly prefix: Bytes
  readonly sinceMs: number | undefined
}

function Period(query: Query) {
  const { data: period, error } = useCall('changePeriod', { sinceMs: query.sinceMs })
  if (period === undefined) return <ErrorNotice error={error} />
  if ('missing' in period) return <Missing {...period} prefix={query.prefix} />
  return (
    <>
      {period.isApproximate && (
        <p class="notice warn">Times around then are approximate, so some earlier changes may be included.</p>
      )}
      {period.lastUncertain !== undefined && (
        <p class="notice warn">
          Changes up to revision {period.lastUncertain} may be from just before that time. Check them before
          you undo them.
        </p>
      )}
      {period.isAmbiguous && (
        <p class="notice warn">
          A leader's clock was set back, so this time occurred more than once. This is the likeliest
          occurrence.
        </p>
      )}
      <Results {...query} period={period} />
    </>
  )
}

function Missing({ missing, earliestMs, prefix }: MissingPeriod & { prefix: Bytes }) {
  return (
    <p class="notice warn" role="alert">
      {missing === 'compacted'
        ? 'The history at that time has been compacted. '
        : 'The cluster was not yet recording the times of changes then. '}
      {earliestMs !== undefined &&
        `The earliest available time is ${localTime(Math.ceil(earliestMs / 1000) * 1000)}. `}
      <a href={linkTo({ prefix, since: ALL })}>Show all retained changes</a>, or look for older ones with{' '}
      <code>balsa archive</code> if the cluster has an archive.
    </p>
  )
}

/** If some of the changes may be from before the period, the user has to choose. */
function undoCommands(
  prefix: Bytes,
  period: ChangePeriod,
  rows: readonly ChangedKey[],
): Record<string, EquivalentCommand> {
  const { from, lastUncertain = 0, until } = period
  const label = (first: number): string => `Undo from revision ${first}, except for keys with a lease`
  if (rows.every(({ firstRevision }) => firstRevision > lastUncertain))
    return { 'Undo, except for keys with a lease': undoCommand(prefix, period) }
  const starts = [lastUncertain + 1, from].filter((first) => first <= until)
  return Object.fromEntries(
    starts.map((first) => [label(first), undoCommand(prefix, { from: first, until })]),
  )
}

function Results({ prefix, sinceMs, period }: Query & { period: ChangePeriod }) {
  const [limit, setLimit] = useState(KEYS_PER_STEP)
  const [compared, setCompared] = useState<ChangedKey>()
  const { rows, unread, isRestricted, error } = useChangedKeys(prefix, period, limit)
  const keys = pluralize(rows.length, 'key') + (isRestricted ? ' that you can read' : '')
  const start = sinceMs === undefined ? 'in the retained history' : `since ${localTime(sinceMs)}`
  const commands = {
    'Equivalent command': changesCommand(prefix, sinceMs === undefined ? period.from : formatTime(sinceMs)),
    ...(rows.length > 0 && unread === undefined && undoCommands(prefix, period, rows)),
  }
  return (
    <>
      <ErrorNotice error={error} />
      <div class="keys-bar">
        <span class={unread ? 'notice warn' : 'muted'} aria-live="polite">
          {keys} changed {start}
          {unread && `, back to revision ${unread}. Earlier changes are not included yet`}.
        </span>
        {unread && rows.length >= limit && (
          <button onClick={() => setLimit(rows.length + KEYS_PER_STEP)}>Continue</button>
        )}
      </div>
      <Table
        label="Changed keys"
        columns={columns(setCompared)}
        rows={rows}
        keyOf={({ key }) => key}
        empty=""
      />
      {Object.entries(commands).map(([label, { line }]) => (
        <div class="keys-command">
          <span class="muted">{label}</span>
          <pre class="keys-value" tabIndex={0} role="region" aria-label={label}>
            {line}
          </pre>
        </div>
      ))}
      <EndpointsHint />
      {isRestricted && (
        <p class="muted">On the command line, you need permission to read the whole prefix.</p>
      )}
      {compared && <Comparison row={compared} onClose={() => setCompared(undefined)} />}
    </>
  )
}

function columns(compare: (row: ChangedKey) => void): Column<ChangedKey>[] {
  const value = (title: string, side: 'before' | 'after', absent: string): Column<ChangedKey> => ({
    title,
    kind: 'main',
    cell: ({ [side]: preview }) =>
      preview ? <code dir="ltr">{previewText(preview)}</code> : <span class="badge">{absent}</span>,
  })
  return [
    {
      title: 'Key',
      kind: 'main',
      cell: ({ key }) => (
        <a href={linkTo({ prefix: folderOf(key), key, view: 'history' })}>
          <code dir="ltr">
            <Name text={escapeKey(key)} />
          </code>
        </a>
      ),
    },
    value('Old value', 'before', 'did not exist'),
    value('New value', 'after', 'deleted'),
    {
      title: 'Last change',
      kind: 'number',
      cell: ({ time, lastRevision, count }) => (
        <>
          <When time={time} />
          <small>
            rev {lastRevision} · {pluralize(count, 'change')}
          </small>
        </>
      ),
    },
    {
      title: 'Action',
      kind: 'action',
      cell: (row) => (
        <button aria-label={`Diff of ${escapeKey(row.key)}`} onClick={() => compare(row)}>
          Diff
        </button>
      ),
    },
  ]
}

function Comparison({ row, onClose }: { row: ChangedKey; onClose: () => void }) {
  const first = useCall('keyChange', { key: row.key, revision: row.firstRevision })
  const last = useCall('keyChange', { key: row.key, revision: row.lastRevision })
  const isCompacted = first.data && row.before && !first.data.before
  return (
    <Dialog title={escapeKey(row.key)} onClose={onClose}>
      <div class="keys-stack">
        <ErrorNotice error={first.error ?? last.error} />
        {isCompacted && <p class="notice warn">The old value has been compacted.</p>}
        {first.data && last.data && !isCompacted && (
          <Diff
            before={atob(first.data.before?.base64 ?? '')}
            after={atob(last.data.after?.base64 ?? '')}
            label="Old and new value"
          />
        )}
        <div class="keys-bar">
          <button onClick={onClose}>Close</button>
        </div>
      </div>
    </Dialog>
  )
}
