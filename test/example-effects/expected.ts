import { canRun, examplesIn } from './extract.ts'
import { ROOT } from './program.ts'
import type { Fault } from './scenario.ts'

/** The replicas whose work takes effect, in order. */
type Effects = Readonly<Partial<Record<Fault, string>>>

/** Done exactly once: by A if its work finishes, and otherwise by B. */
const JOB: Effects = { none: 'A', outage: 'A', pause: 'A', shutdown: 'A', takeover: 'B', interruption: 'B' }

/** Work without a signal cannot stop, so it overlaps with a successor's, as docs/jobs.md warns. */
const JOB_WITHOUT_SIGNAL: Effects = { ...JOB, takeover: 'BA', interruption: 'A' }

/** Each replica has its turn, and A does nothing after B has had its own. */
const LOCK: Effects = {
  none: 'AB',
  outage: 'AB',
  pause: 'AB',
  shutdown: 'AB',
  takeover: 'B',
  interruption: 'B',
}

/** Both queues say that a job runs again if its worker loses the claim. */
const QUEUE: Effects = { ...JOB, outage: 'AB', pause: 'AB' }

const JOB_COMMAND: Effects = { none: 'A', outage: 'B', pause: 'B', shutdown: 'B' }
const LOCK_COMMAND: Effects = { ...JOB_COMMAND, none: 'AB' }

const NIGHTLY = 'docs/jobs.md: balsa once "nightly/$(date +\\%F)" --remember 30d'

export const EXPECTED: Readonly<Record<string, Effects>> = {
  // It has no handler, so SIGTERM kills it before its work takes effect.
  'README.md: Run a job once': { ...JOB_WITHOUT_SIGNAL, shutdown: 'B', interruption: 'B' },
  // It has no handler either, and leaves it to the token to reject late work.
  'README.md: A lock with fencing': { ...LOCK, takeover: 'BA', interruption: 'AB' },
  'README.md: balsa once search-index/v2 --remember forever -- ./rebuild-index': JOB_COMMAND,
  'docs/equivalents.md: balsa lock report -- echo done': LOCK_COMMAND,
  'docs/jobs.md: Jobs': JOB,
  // Two reminders. The loop never yields, so it cannot see its signal change.
  'docs/jobs.md: Finished or stopped': {
    none: 'AA',
    outage: 'AA',
    pause: 'AA',
    shutdown: 'AA',
    takeover: 'BBAA',
    interruption: 'AA',
  },
  [`${NIGHTLY} -- /usr/local/bin/nightly.sh`]: JOB_COMMAND,
  [`${NIGHTLY} --lock locks/nightly -- /usr/local/bin/nightly.sh`]: JOB_COMMAND,
  'docs/jobs.md: balsa once migrations/42 --remember forever -- true': JOB_COMMAND,
  'docs/leases-and-locks.md: Locks and elections': LOCK,
  'docs/leases-and-locks.md: Stop a task': LOCK,
  'docs/leases-and-locks.md: Fencing tokens': LOCK,
  'docs/leases-and-locks.md: balsa lock nightly -- /usr/local/bin/nightly.sh': LOCK_COMMAND,
  'docs/leases-and-locks.md: balsa elect scheduler -- ./scheduler': LOCK_COMMAND,
  'docs/recipes.md: Job queue': { ...QUEUE, interruption: 'A' },
  'docs/recipes.md: Leader election': LOCK,
  'docs/recipes.md: node-cron': JOB,
  'docs/recipes.md: NestJS': JOB_WITHOUT_SIGNAL,
  "docs/tutorial.md: balsa lock report -- sh -c 'echo working; read line'": LOCK_COMMAND,
  'docs/tutorial.md: balsa lock report --wait 0s -- echo my turn': LOCK_COMMAND,
  'docs/tutorial.md: balsa lock report -- echo my turn': LOCK_COMMAND,
  'examples/service/service.ts': QUEUE,
}

export const TASK_EXAMPLES = examplesIn(ROOT).filter((example) => example.runsTask && canRun(example))
