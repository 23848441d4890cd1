import { type Mutant, swarm, tests } from '../mutant.ts'

/** Bugs in the library's jobs, locks and mirrors, and in the Locks service. */
export const JOBS: readonly Mutant[] = [
  {
    name: 'writer-passes-readers',
    mistake: 'A writer ignores the readers ahead of it',
    edits: [
      {
        file: 'src/coordination/lock-queue.ts',
        find: `return mode !== 'shared' || !isSharedValue(value)`,
        replace: `return mode === undefined || !isSharedValue(value)`,
      },
    ],
    caughtBy: swarm('semaphores'),
  },
  {
    name: 'reader-passes-writer',
    mistake: 'A reader ignores the writers ahead of it',
    edits: [
      {
        file: 'src/coordination/lock-queue.ts',
        find: `return mode !== 'shared' || !isSharedValue(value)`,
        replace: `return mode !== 'shared' || isSharedValue(value)`,
      },
    ],
    caughtBy: swarm('semaphores'),
  },
  {
    name: 'jobs-stopped-task-recorded',
    mistake: 'A task that obeys its signal and returns early is recorded as done',
    edits: [{ file: 'src/client/jobs/once.ts', find: '!lock.hasFinished', replace: 'lock.token < 0' }],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-finished-job-runs-again',
    mistake: 'A task that could not notice its lost lock counts as unfinished, so its work is repeated',
    edits: [{ file: 'src/client/jobs/task-argument.ts', find: 'wasUsed = false', replace: 'wasUsed = true' }],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-shutdown-recorded',
    mistake: 'A task without an argument is recorded although a shutdown has cut it short',
    edits: [{ file: 'src/client/jobs/once.ts', find: ' || locks[0]!.wasStopped', replace: '' }],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-skip-writes',
    mistake: 'A caller joins the queue of a finished job before it skips it',
    edits: [
      {
        file: 'src/client/jobs/opening.ts',
        find: 'call))) return undefined',
        replace: 'call))) return NO_PROGRESS',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-no-room-for-record',
    mistake:
      "The record does not take the place of the lock's key, so a quota refuses it after the job has run",
    edits: [
      {
        file: 'src/coordination/job-transactions.ts',
        find: '...releaseTransaction(lock)',
        replace: '...releaseTransaction(lock), then: []',
      },
    ],
    caughtBy: tests('client/once'),
  },
  {
    name: 'jobs-details-fill-quota',
    mistake: 'Details go beyond their allowance, and take the keys that a quota has left',
    edits: [{ file: 'src/replica/writes/details-guard.ts', find: 'usage.detailsKeys + ', replace: '' }],
    caughtBy: tests('client/once'),
  },
  {
    name: 'jobs-dropped-details-forgotten',
    mistake: 'Once a quota has room again, a list that lacks a failed job claims to be complete',
    edits: [{ file: 'src/replica/writes/details-guard.ts', find: 'at < since', replace: 'at > since' }],
    caughtBy: tests('cli/keys/job-list'),
  },
  {
    name: 'jobs-error-hides-that-task-ran',
    mistake: 'A refused record is reported like a job that never started',
    edits: [
      {
        file: 'src/client/jobs/once.ts',
        find: 'new JobNotRecordedError(message, { cause: error, result })',
        replace: 'new JobNotRecordedError(message, { cause: error, result }).cause as Error',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-forever-expires',
    mistake: 'A job that is to be remembered forever is forgotten after a day',
    edits: [
      {
        file: 'src/client/jobs/keys.ts',
        find: 'keyOf(detailsKey(id)), rememberMs',
        replace: 'keyOf(detailsKey(id)), rememberMs: Math.min(rememberMs, 86_400_000)',
      },
    ],
    caughtBy: tests('client/once'),
  },
  {
    name: 'jobs-foreign-value-trusted',
    mistake: "An application's own value in ID/done skips the job",
    edits: [
      {
        file: 'src/client/jobs/keys.ts',
        find: 'tokenIn(entry.value) !== undefined',
        replace: 'tokenIn(entry.value) !== -1',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-foreign-value-overwritten',
    mistake: 'The record replaces a value that was written to ID/done while the job ran',
    edits: [{ file: 'src/coordination/job-transactions.ts', find: '[hasNoRecord(job)]', replace: '[]' }],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-waiter-gives-up',
    mistake: 'A waiter fails when an outage outlasts its lease, so nobody runs the job',
    edits: [
      {
        file: 'src/client/locks/queue.ts',
        find: 'unusedLeases >= MAX_UNUSED_LEASES',
        replace: 'unusedLeases <= MAX_UNUSED_LEASES',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-close-frees-lock',
    mistake: 'Closing the client releases a lock while its task still runs',
    edits: [
      { file: 'src/client/leases/leases.ts', find: '!spared.has(`${held.id}`)', replace: 'spared.size >= 0' },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-stop-signal-ignored',
    mistake: 'The stop signal ends only the wait, and never reaches the task',
    edits: [
      {
        file: 'src/client/locks/locks.ts',
        find: 'anyOf(this.#ended.signal, this.#stopped.signal, this.#overdue.signal, stopSignal)',
        replace:
          'anyOf(this.#ended.signal, this.#stopped.signal, this.#overdue.signal, stopSignal && undefined)',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-expired-token-reported-as-outage',
    mistake: 'A lock that is lost to an expired token blames an unreachable cluster',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: 'renewalError(held, lateMs,',
        replace: 'renewalError({ ...held, refusal: undefined }, lateMs,',
      },
    ],
    caughtBy: swarm('jobs', 'access-control'),
  },
  {
    name: 'jobs-revoked-role-reported-as-deleted-key',
    mistake: 'A lock whose watch is refused claims that its key was deleted',
    edits: [
      {
        file: 'src/client/locks/locks.ts',
        find: 'this.lose(error as BalsaError)',
        replace: "this.lose(keyGoneError(error ? this.key : ''))",
      },
    ],
    caughtBy: swarm('jobs', 'access-control'),
  },
  {
    name: 'jobs-named-lock-ignored',
    mistake: 'A job takes only the lock of its id, and overlaps other jobs',
    edits: [
      {
        file: 'src/client/jobs/once.ts',
        find: 'claimJob(deps, id, { ...options, signal })',
        replace: 'claimJob(deps, id, { ...options, signal, lock: undefined })',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'locks-partial-preview-trusted',
    mistake: 'A lock counts as free although its holder is beyond the keys that the join has read',
    edits: [
      { file: 'src/coordination/lock-transactions.ts', find: ' || preview.rest?.more === true', replace: '' },
    ],
    caughtBy: tests('client/locks'),
  },
  {
    name: 'locks-late-grant-trusted',
    mistake: 'A lock is granted by a response that arrives after its lease has expired',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: 'this.#clock.now() >= held.renewAt',
        replace: 'held.renewAt < 0',
      },
    ],
    caughtBy: tests('campaigns/sim/round-trips.slow'),
  },
  {
    name: 'locks-unanswered-join-kept',
    mistake: 'A caller that gives up leaves the key of a join that has had no response',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: 'if (error.outcomeUnknown)',
        replace: 'if (error.outcomeUnknown && ttlMs < 0)',
      },
    ],
    caughtBy: tests('campaigns/sim/round-trips.slow'),
  },
  {
    name: 'jobs-claim-ignores-named-lock',
    mistake: 'A new job starts although its named lock is held',
    edits: [
      {
        file: 'src/coordination/job-transactions.ts',
        find: 'locks.map(queueOf)',
        replace: 'locks.slice(0, 1).map(queueOf)',
      },
    ],
    caughtBy: tests('client/once'),
  },
  {
    name: 'jobs-remembered-from-start',
    mistake: 'The retention of a record includes the time of its task',
    edits: [
      {
        file: 'src/coordination/job-transactions.ts',
        find: 'rememberMs + spareMsOf(rememberMs)',
        replace: 'rememberMs',
      },
    ],
    caughtBy: tests('campaigns/sim/round-trips.slow'),
  },
  {
    name: 'lock-service-late-cleanup',
    mistake: 'The cleanup of a canceled call deletes the key that its retry has resumed',
    edits: [
      {
        file: 'src/api/queue/key-queue.ts',
        find: '[isUnchanged(key, token)]',
        replace: '[wasCreatedAt(key, token)]',
      },
    ],
    caughtBy: tests('api/balsa/locks.slow'),
  },
  {
    name: 'lock-service-busy-withdraws-held-lock',
    mistake: 'A try that found a lock busy withdraws it from the retry that has got it',
    edits: [
      { file: 'src/api/queue/key-queue.ts', find: '...isBlocked]', replace: '...isBlocked.slice(0, 0)]' },
    ],
    caughtBy: tests('api/balsa/locks.slow'),
  },
  {
    name: 'lock-service-expired-call-keeps-lock',
    mistake: 'A call that expires during a failover never learns that it has joined the queue',
    edits: [
      {
        file: 'src/api/queue/blocking-caller.ts',
        find: 'needsOutcome = true',
        replace: 'needsOutcome = false',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'lock-service-disconnection-loses-place',
    mistake: 'A broken connection counts as a cancellation',
    edits: [
      {
        file: 'src/api/queue/grace-periods.ts',
        find: 'GRACE_PERIOD_MS = 5000',
        replace: 'GRACE_PERIOD_MS = 0',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'lock-service-extra-permit',
    mistake: 'The Locks service admits one holder too many',
    edits: [
      {
        file: 'src/api/queue/key-queue.ts',
        find: 'isTurn(ahead, this.#claim)',
        replace: 'isTurn(ahead.slice(1), this.#claim)',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'lock-service-stop-loses-place',
    mistake: 'A node that stops takes its callers out of their queues',
    edits: [
      {
        file: 'src/api/balsa/locks/lock.ts',
        find: 'caller.cancelled || !isTransient(error)',
        replace: 'caller.cancelled || isTransient(error)',
      },
    ],
    caughtBy: tests('api/balsa/locks-failover.slow'),
  },
  {
    name: 'lock-service-leaderless-wait',
    mistake: 'A node that is cut off keeps its callers waiting',
    edits: [
      {
        file: 'src/api/balsa/locks/store.ts',
        find: 'this.#waits.size === 0',
        replace: 'this.#waits.size >= 0',
      },
    ],
    caughtBy: tests('api/balsa/locks-failover.slow'),
  },
  {
    name: 'lock-service-started-job-given-up',
    mistake: 'A try gives up the locks of a job that its retry has started',
    edits: [
      {
        file: 'src/api/balsa/locks/start-job.ts',
        find: 'token }), hasValue(key, WAITING)]',
        replace: 'token })]',
      },
    ],
    caughtBy: tests('api/balsa/locks.slow'),
  },
  {
    name: 'lock-service-repeated-finish-reports-loss',
    mistake: 'A repeated FinishJob takes its own release for a lost lock',
    edits: [
      { file: 'src/api/balsa/locks/finish-job.ts', find: 'end.modRevision - 1', replace: 'end.modRevision' },
    ],
    caughtBy: tests('api/balsa/locks.slow'),
  },
  {
    name: 'jobs-mirror-keeps-deleted-keys',
    mistake: 'A mirror that reloads after a compaction keeps the keys that were deleted in the meantime',
    edits: [{ file: 'src/client/watches/mirror.ts', find: '!latest.has(name)', replace: "name === ''" }],
    caughtBy: swarm('jobs', 'history-limits'),
  },
  {
    name: 'jobs-mirror-wait-ends-early',
    mistake: 'A wait for a revision ends when the mirror has the one before',
    edits: [
      {
        file: 'src/client/watches/revision-waiters.ts',
        find: 'waiter.revision <= reached',
        replace: 'waiter.revision <= reached + 1',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'jobs-mirror-revision-lags',
    mistake: "In a listener, a mirror's revision is older than its contents",
    edits: [
      {
        file: 'src/client/watches/mirror.ts',
        find: 'changes[0]!.revision',
        replace: 'changes[0]!.revision - 1',
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'reserve-no-leases',
    mistake: 'Data uses up the leases of locks',
    edits: [
      {
        file: 'src/kv/leases.ts',
        find: `featureLevel >= Level.Reserves &&`,
        replace: `featureLevel > Level.Reserves &&`,
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'reserve-no-memory',
    mistake: 'A lock cannot join its queue once data has filled the memory',
    edits: [
      {
        file: 'src/coordination/reserve.ts',
        find: `!isJoin(step)`,
        replace: `!isJoin(step) || releases !== undefined`,
      },
    ],
    caughtBy: swarm('jobs'),
  },
  {
    name: 'reserve-taken-by-jobs',
    mistake: 'The records of jobs use up the reserve of locks',
    edits: [{ file: 'src/wire/commands/grant-lease.ts', find: `job: 0.5`, replace: `job: 1` }],
    caughtBy: tests('client/lock-limits.slow'),
  },
  {
    name: 'reserve-counts-as-ordinary',
    mistake: "The records of jobs take the leases that etcd's clients and older libraries need",
    edits: [
      {
        file: 'src/kv/leases.ts',
        find: 'maxLeases - (this.size - this.#reservedCount)',
        replace: 'maxLeases - this.size',
      },
    ],
    caughtBy: tests('client/lock-limits.slow'),
  },
  {
    name: 'reserve-moves-with-restarts',
    mistake: 'Each restart gives the records of jobs more memory',
    edits: [
      {
        file: 'src/replica/health/memory.ts',
        find: `totalBytes - historyBytes - reserveBytes`,
        replace: `totalBytes + historyBytes`,
      },
    ],
    caughtBy: tests('replica/health/memory-gauge'),
  },
  {
    name: 'details-use-the-quota',
    mistake: 'The details of jobs make other writes exceed a quota',
    edits: [
      {
        file: 'src/kv/quota-meters.ts',
        find: `if (featureLevel < Level.Reserves) return tally`,
        replace: `if (featureLevel <= Level.Reserves) return tally`,
      },
    ],
    caughtBy: tests('client/once'),
  },
  {
    name: 'hold-limit-keeps-renewing',
    mistake: 'A task that hangs keeps its lock beyond maxHoldMs',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: `(held.isExpiring = true)`,
        replace: `(held.isExpiring = false)`,
      },
    ],
    caughtBy: tests('client/lock-limits.slow'),
  },
  {
    name: 'queue-cost-readers',
    mistake: 'Each reader downloads the readers ahead of it',
    edits: [
      {
        file: 'src/coordination/lock-queue.ts',
        find: `{ omitsReaders: true }`,
        replace: `{ omitsReaders: false }`,
      },
    ],
    caughtBy: tests('client/queue-cost.slow'),
  },
  {
    name: 'queue-cost-semaphores',
    mistake: 'Each waiter of a semaphore downloads all changes of its queue',
    edits: [{ file: 'src/client/locks/queue.ts', find: `prefix ? keys : undefined`, replace: `undefined` }],
    caughtBy: tests('client/queue-cost.slow'),
  },
  {
    name: 'queue-filter-misses-keys',
    mistake: 'A waiter of a semaphore watches only the nearest key ahead of it',
    edits: [
      {
        file: 'src/client/locks/queue.ts',
        find: `prefix ? keys : undefined`,
        replace: `prefix ? keys.slice(0, 1) : undefined`,
      },
    ],
    caughtBy: tests('client/queue-cost.slow'),
  },
  {
    name: 'job-gives-up-in-outage',
    mistake: 'A scheduled job is skipped if its call falls into an outage',
    edits: [{ file: 'src/client/jobs/once.ts', find: `deps.hasReachedCluster() &&`, replace: `false &&` }],
    caughtBy: swarm('jobs'),
  },
]
