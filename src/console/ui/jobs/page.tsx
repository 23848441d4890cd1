import { useLayoutEffect, useState } from 'preact/hooks'
import { formatCount, formatDuration } from '../../../common/format.ts'
import { JOB_STATES, type JobInfo } from '../../../coordination/job-record.ts'
import { ErrorNotice } from '../components.tsx'
import { bytesOf, unescapeKey } from '../keys/bytes.ts'
import { pluralize } from '../keys/labels.ts'
import { href, type PageProps } from '../route.ts'
import { type Column, KeyLink, Table, Untrusted } from '../table.tsx'
import { useJobs } from './use-jobs.ts'
import { localTime } from '../keys/when.tsx'

interface JobRow extends JobInfo {
  readonly leftMs: number | undefined
}

const BADGES = Object.freeze({ running: 'accent', done: 'good', failed: 'bad' })

/** The Jobs page: the latest runs of `runOnce` and `balsa once` under a prefix. */
export function JobsPage({ params }: PageProps) {
  // The URL changes asynchronously, so an input that followed only the URL could lose keystrokes.
  const [prefix, setPrefix] = useState(params.get('prefix') ?? '')
  useLayoutEffect(() => setPrefix(params.get('prefix') ?? ''), [params])
  const [state, setState] = useState('')
  const { jobs, total, isComplete, lacksDetails, leftMs, error, reload } = useJobs(unescapeKey(prefix), state)
  const count = (total > jobs.length ? `${formatCount(jobs.length)} of ` : '') + pluralize(total, 'job')
  return (
    <div class="tables">
      <header class="page-head">
        <h1>Jobs</h1>
        <input
          type="search"
          aria-label="Job id begins with"
          placeholder="Job id begins with"
          value={prefix}
          onInput={({ currentTarget: { value } }) => {
            setPrefix(value)
            location.replace(href('jobs', { prefix: value }))
          }}
        />
        <select aria-label="State" value={state} onChange={(event) => setState(event.currentTarget.value)}>
          <option value="">any state</option>
          {JOB_STATES.map((each) => (
            <option value={each}>{each}</option>
          ))}
        </select>
        <button onClick={reload}>Refresh</button>
      </header>
      <ErrorNotice error={error} />
      {lacksDetails && (
        <p class="notice warn">
          Failed and running jobs may be missing: a quota has left no room for their details.
        </p>
      )}
      <section class="card">
        <header>
          <h2>Latest jobs</h2>
          <span class="muted" role="status">
            {isComplete ? count : `${error ? 'Incomplete' : 'Searching'}: ${count} so far`}
          </span>
        </header>
        <Table
          label="Jobs"
          columns={COLUMNS}
          rows={jobs.map((job) => ({ ...job, leftMs: leftMs?.[job.lease ?? ''] }))}
          keyOf={({ id }) => id}
          empty={isComplete ? 'No jobs found. By default, a job is forgotten after a day.' : ''}
        />
      </section>
    </div>
  )
}

const COLUMNS: readonly Column<JobRow>[] = [
  {
    title: 'Job',
    kind: 'main',
    cell: ({ id, attempt }) => (
      <>
        <KeyLink name={bytesOf(id)} isPrefix />
        {attempt && (
          <small>
            <Untrusted text={attempt.host} /> (pid {attempt.pid})
          </small>
        )}
      </>
    ),
  },
  { title: 'State', cell: ({ state }) => <span class={`badge ${BADGES[state]}`}>{state}</span> },
  {
    title: 'Started',
    hint: "By the job's own clock",
    cell: ({ attempt }) => (attempt ? localTime(attempt.startedAtMs) : '-'),
  },
  { title: 'Duration', kind: 'number', cell: ({ attempt }) => formatIfKnown(attempt?.durationMs) },
  { title: 'Attempts', kind: 'number', cell: ({ attempt }) => attempt?.attempts ?? '-' },
  {
    title: 'Forgotten in',
    kind: 'number',
    hint: 'After that, the job can run again',
    cell: ({ lease, leftMs }) => (lease === undefined ? 'never' : formatIfKnown(leftMs)),
  },
  {
    title: 'Last failure',
    kind: 'main',
    cell: ({ attempt }) =>
      attempt?.lastFailure && (
        <>
          <Untrusted text={attempt.lastFailure.message} />
          <small>
            <Untrusted text={attempt.lastFailure.host} />, {localTime(attempt.lastFailure.startedAtMs)}
          </small>
        </>
      ),
  },
]

function formatIfKnown(ms: number | undefined): string {
  return ms === undefined ? '-' : formatDuration(ms)
}
