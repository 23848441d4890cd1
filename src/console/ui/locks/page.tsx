import { useState } from 'preact/hooks'
import { formatCount, formatDuration } from '../../../common/format.ts'
import type { ContenderRow, LeaseRow, LockRow, OwnerRow } from '../../locks/types.ts'
import { ErrorNotice } from '../components.tsx'
import { escapeKey, unescapeKey } from '../keys/bytes.ts'
import { pluralize } from '../keys/labels.ts'
import { useLiveList } from '../live-list.tsx'
import { type Column, KeyLink, Table, Untrusted } from '../table.tsx'

const POLL_MS = 2000

/** A candidate's value is cut off after this many bytes. */
const MAX_VALUE_BYTES = 80

/** The Locks and leases page: who holds what, who waits, and what expires when. */
export function LocksPage() {
  const [prefix, setPrefix] = useState('')
  const [expiringKeys, setExpiringKeys] = useState(false)
  // The last row of each earlier page.
  const [lockPages, setLockPages] = useState<readonly string[]>([])
  const [leasePages, setLeasePages] = useState<readonly string[]>([])
  const request = {
    prefix: unescapeKey(prefix),
    afterLock: lockPages.at(-1) ?? '',
    afterLease: leasePages.at(-1) ?? '',
    expiringKeys,
  }
  const { data, error, pauseButton } = useLiveList('locks', request, POLL_MS)
  return (
    <div class="tables">
      <header class="page-head">
        <h1>Locks and leases</h1>
        <input
          type="search"
          aria-label="Lock name begins with"
          placeholder="Lock name begins with"
          value={prefix}
          onInput={(event) => {
            setPrefix(event.currentTarget.value)
            setLockPages([])
          }}
        />
        {pauseButton}
      </header>
      <ErrorNotice error={error} />
      {data && error && <p class="notice warn">The lists below may be out of date.</p>}
      {data && (
        <>
          <section class="card">
            <header>
              <h2>Locks and elections</h2>
            </header>
            <Table
              label="Locks and elections"
              columns={LOCK_COLUMNS}
              rows={data.locks}
              keyOf={({ name }) => name}
              empty={prefix === '' ? 'No locks are held.' : 'No lock with this prefix is held.'}
            />
            <Pager
              noun="locks"
              pages={lockPages}
              setPages={setLockPages}
              next={data.moreLocks ? data.locks.at(-1)?.name : undefined}
            />
          </section>
          <section class="card">
            <header>
              <h2>Leases</h2>
              <span class="muted">{formatCount(data.granted)} granted</span>
              <label>
                <input
                  type="checkbox"
                  checked={expiringKeys}
                  onChange={(event) => {
                    setExpiringKeys(event.currentTarget.checked)
                    setLeasePages([])
                  }}
                />{' '}
                Include {pluralize(data.expiringKeys, 'key')} with a TTL
              </label>
            </header>
            <Table
              label="Leases"
              columns={LEASE_COLUMNS}
              rows={data.leases}
              keyOf={({ id }) => id}
              empty="No leases."
            />
            <Pager
              noun="leases"
              pages={leasePages}
              setPages={setLeasePages}
              next={data.moreLeases ? data.leases.at(-1)?.id : undefined}
            />
          </section>
        </>
      )}
    </div>
  )
}

const LOCK_COLUMNS: readonly Column<LockRow>[] = [
  {
    title: 'Name',
    kind: 'main',
    cell: ({ name, holder }) => (
      <>
        <KeyLink name={name} isPrefix />{' '}
        {holder.owner?.isElection && <span class="badge accent">election</span>}
        {holder.mode === 'shared' && <span class="badge accent">shared</span>}
      </>
    ),
  },
  { title: 'Holder', kind: 'main', cell: (lock) => <Holders lock={lock} /> },
  { title: 'Waiters', kind: 'main', cell: (lock) => <Waiters lock={lock} /> },
  {
    title: 'Age',
    kind: 'number',
    hint: 'The time since the holder asked for the lock',
    cell: ({ holder: { owner } }) => (owner ? formatAge(owner.ageMs) : '-'),
  },
  {
    title: 'Expires in',
    kind: 'number',
    hint: 'Unless the holder renews its lease',
    cell: ({ holder }) => formatAge(holder.leftMs),
  },
  { title: 'Token', kind: 'number', hint: 'The fencing token', cell: ({ holder }) => holder.token },
]

const LEASE_COLUMNS: readonly Column<LeaseRow>[] = [
  {
    title: 'Lease',
    kind: 'main',
    cell: ({ id, owner, isExpiringKey }) => (
      <>
        <code>{id}</code> {isExpiringKey && <span class="badge">key with a TTL</span>}
        <small>
          0x{BigInt(id).toString(16)}
          {owner && (
            <>
              {' · '}
              <Owner owner={owner} />
            </>
          )}
        </small>
      </>
    ),
  },
  {
    title: 'Keys',
    kind: 'main',
    cell: ({ keys, keyCount }) => (
      <>
        {keyCount === 0 && <span class="muted">none</span>}
        <ul>
          {keys.map((key) => (
            <li>
              <KeyLink name={key} />
            </li>
          ))}
        </ul>
        {keyCount > keys.length && <small>and {formatCount(keyCount - keys.length)} more</small>}
      </>
    ),
  },
  { title: 'TTL', kind: 'number', cell: ({ ttlMs }) => formatDuration(ttlMs) },
  {
    title: 'Expires in',
    kind: 'number',
    hint: 'Unless it is renewed',
    cell: ({ leftMs }) => formatAge(leftMs),
  },
]

/** Tenths of a second would suggest more precision than a list that is refreshed every two seconds has. */
function formatAge(ms: number): string {
  return ms < 60_000 ? `${Math.floor(ms / 1000)}s` : formatDuration(ms)
}

function Owner({ owner: { host, pid } }: { readonly owner: OwnerRow }) {
  return (
    <>
      <Untrusted text={host} /> (pid {pid})
    </>
  )
}

/** etcd's clients do not say who they are, so only their lease identifies them. */
function Contender({
  contender,
  isWaiting,
}: {
  readonly contender: ContenderRow
  readonly isWaiting?: true
}) {
  const { owner, lease, mode, value, valueBytes } = contender
  const shown = value.slice(0, MAX_VALUE_BYTES)
  return (
    <>
      {owner ? <Owner owner={owner} /> : `lease ${lease}`}
      {owner && <small>{isWaiting ? `waiting for ${formatAge(owner.ageMs)}` : `lease ${lease}`}</small>}
      {isWaiting && mode === 'shared' && <small>shared</small>}
      {valueBytes > 0 && (
        <small>
          value <code dir="ltr">{escapeKey(shown) + (valueBytes > shown.length ? '…' : '')}</code>
        </small>
      )}
    </>
  )
}

function Holders({ lock: { holder, queue, holderCount, permits } }: { readonly lock: LockRow }) {
  if (permits === 1 && holderCount === 1) return <Contender contender={holder} />
  return (
    <details>
      <summary>
        {permits === 1
          ? pluralize(holderCount, 'reader')
          : `${formatCount(holderCount)} of ${formatCount(permits)} held`}
      </summary>
      <ol>
        {[holder, ...queue].slice(0, holderCount).map((contender) => (
          <li key={contender.lease}>
            <Contender contender={contender} />
          </li>
        ))}
      </ol>
    </details>
  )
}

function Waiters({ lock }: { readonly lock: LockRow }) {
  const queue = lock.queue.slice(lock.holderCount - 1)
  const waiters = lock.waiters - (lock.holderCount - 1)
  if (waiters === 0) return <span class="muted">none</span>
  return (
    <details>
      <summary>{formatCount(waiters)} waiting</summary>
      <ol>
        {queue.map((contender) => (
          <li key={contender.lease}>
            <Contender contender={contender} isWaiting />
          </li>
        ))}
      </ol>
      {waiters > queue.length && <small>and {formatCount(waiters - queue.length)} more</small>}
    </details>
  )
}

interface PagerProps {
  readonly noun: string
  readonly pages: readonly string[]
  readonly setPages: (pages: readonly string[]) => void
  /** The row after which the next page starts; undefined on the last page. */
  readonly next: string | undefined
}

function Pager({ noun, pages, setPages, next }: PagerProps) {
  if (pages.length === 0 && next === undefined) return null
  return (
    <p class="table-more">
      <button disabled={pages.length === 0} onClick={() => setPages(pages.slice(0, -1))}>
        Previous {noun}
      </button>
      <button
        disabled={next === undefined}
        // The old rows stay on the screen until the next page has loaded.
        onClick={() => next !== pages.at(-1) && setPages([...pages, next!])}
      >
        Next {noun}
      </button>
      <span class="muted">Page {pages.length + 1}</span>
    </p>
  )
}
