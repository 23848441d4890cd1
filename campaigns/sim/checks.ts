// The checks that a run can skip, and the excuses that skip one or pardon a wrong outcome. An oracle calls
// `world.checked` when a check applies, and `world.excuse` for every exception that it makes. The safety rules of
// invariants.ts and ledger.ts have no excuses, and run after every step.

/** The simulation whose seeds in the gate must reach a check. `core` needs lease holders for that. */
export type Mode = 'core' | 'recovery' | 'self-repair' | 'swarm'

/** What a check may have to wait for: room for writes, room at the standby, or the expiry of leases. */
export type Need = 'expiry' | 'room' | 'standby'

interface Row {
  readonly mode: Mode
  /** Only these extend its time limit, besides a restart by the operator; see deadline.ts. */
  readonly needs?: readonly Need[]
  /** Each with its reason, or the section of the manual that allows it. */
  readonly excuses?: Readonly<Record<string, string>>
}

export const CHECKS = {
  // ---- after the faults ----

  deadlines: {
    mode: 'swarm',
    excuses: {
      'a remedy is pending': 'A full disk or memory needs an operator, so a limit counts from the remedy.',
      'a new leader restarts the TTLs': 'coordination-reference.md#leases-across-leader-changes',
    },
  },
  election: { mode: 'swarm' },
  'replicating large writes': { mode: 'swarm' },
  'quota removal': { mode: 'swarm' },
  'ending operations': {
    mode: 'swarm',
    excuses: { 'a scan waits for a rate limit': 'limits.md#what-a-rate-limit-counts' },
  },
  'granting locks': { mode: 'swarm', needs: ['room', 'expiry'] },
  'serving puts': { mode: 'swarm', needs: ['room'] },
  'serving read bursts': { mode: 'swarm' },
  'serving counters': { mode: 'swarm', needs: ['room'] },
  'serving a tunnel': { mode: 'swarm', needs: ['room'] },
  'serving tokens': { mode: 'swarm', needs: ['room'] },
  'serving watches': { mode: 'swarm' },
  'watches at every node': { mode: 'swarm' },
  'ending leases': { mode: 'swarm', needs: ['expiry'] },
  'closing idle sessions': {
    mode: 'swarm',
    excuses: { 'no session is over the budget': 'A guard may refuse the writes that would fill one.' },
  },
  'releasing budgets': { mode: 'swarm' },
  'clearing conditions': {
    mode: 'swarm',
    needs: ['room', 'standby'],
    excuses: { 'the archive awaits its next check': 'backup-reference.md#archive-failures' },
  },
  'feature level': { mode: 'swarm' },
  'writes in the first elections': { mode: 'swarm' },
  convergence: { mode: 'swarm' },
  linearizability: { mode: 'swarm' },
  'expiry despite elections': {
    mode: 'core',
    excuses: { 'a guard may refuse the key': 'The swarm does not stage this.' },
  },
  'unnoticed failovers': {
    mode: 'swarm',
    excuses: {
      'a node is down': 'The operator is restarting it, so a failover would be a second failure.',
      'small writes on a narrow link': 'Two large ones can take longer than a call waits in a failover.',
    },
  },
  'replacing a slow leader': {
    mode: 'swarm',
    excuses: {
      'the slow leader has the highest priority': 'node-reference.md#why-a-slow-leader-stays',
      'busy nodes hide a slow link': 'node-reference.md#why-a-slow-leader-stays',
    },
  },
  'catching up over a full uplink': {
    mode: 'swarm',
    excuses: {
      'too little memory for large values': 'The data would not fit.',
      'priorities move the leader': 'The check counts the handovers.',
      'large values beside an archive or standby': 'Their checks read all values after every entry.',
    },
  },
  'locks beside heavy writers': {
    mode: 'swarm',
    excuses: { 'two snapshots share the uplink': 'regions.md#bandwidth' },
  },
  'a blocking job': { mode: 'swarm' },
  'a hanging job': { mode: 'swarm' },
  'a job in an outage': { mode: 'swarm' },
  'a cloned client': { mode: 'swarm' },
  'locks in a full store': { mode: 'swarm' },
  'a suspended client': {
    mode: 'swarm',
    excuses: {
      'other sessions were opened': "The count of sessions then says nothing about this client's.",
      'sessions are few or short': 'The cluster itself may end the session before the retry.',
    },
  },
  'an impaired minority': {
    mode: 'swarm',
    excuses: {
      'a balancer picks among several impaired nodes': 'proxies.md#when-a-node-behind-a-proxy-fails',
      'a silent node holds stock clients': 'grpc-behavior.md#etcds-clients-in-a-failover',
      "an operator's write behind a balancer": "It relies on HTTP/2's handshake, which is not simulated.",
    },
  },

  // ---- requests ----

  'writes without a session': {
    mode: 'swarm',
    excuses: {
      'the node cannot serve': 'grpc-behavior.md#calls-that-a-failover-still-fails',
      'the node stopped or got a snapshot': 'grpc-behavior.md#calls-that-a-failover-still-fails',
      'the call has waited long enough': 'grpc-behavior.md#calls-that-a-failover-still-fails',
      'the call requires a leader': 'grpc-behavior.md#calls-that-a-failover-still-fails',
      'the node is stale': 'operations.md#a-stale-node',
    },
  },
  'reused sequence numbers': { mode: 'swarm' },
  quotas: {
    mode: 'swarm',
    excuses: {
      'a fast write predates the quota': 'It may have been acknowledged already.',
      'a retry gets its first refusal': 'A session repeats its response, even if the write would fit by now.',
      'a refusal depends on the state': 'The model does not evaluate transactions or increments.',
    },
  },
  'reporting refusals': {
    mode: 'swarm',
    excuses: {
      'a refusal outlives its cause': "A retry may get its first attempt's result from a new leader.",
    },
  },
  'good tokens': {
    mode: 'swarm',
    excuses: {
      'a node does not know the token yet': "An issuer's token cannot show a node that it is behind.",
      'the client has no good token': 'Its source may lack one for longer than a watch waits.',
    },
  },
  'revoked tokens': {
    mode: 'swarm',
    excuses: { 'access control was off': 'Every call is allowed then.' },
  },

  // ---- leases, locks and jobs ----

  'the bound on an expiry': {
    mode: 'swarm',
    excuses: {
      'the term ended first': 'A new leader starts the TTL again.',
      'a write failed': 'The bound is measured with writes.',
      'a renewal was on its way': 'It moves the end of the lease.',
    },
  },
  'mutual exclusion': {
    mode: 'swarm',
    excuses: { 'the holder is paused': 'leases-and-locks.md#fencing-tokens' },
  },
  'canceled lock calls': {
    mode: 'swarm',
    excuses: {
      'the node stopped before the cleanup': 'grpc-behavior.md#canceled-calls',
    },
  },
  'jobs run once': {
    mode: 'swarm',
    excuses: {
      'a task was stopped or threw': 'jobs.md#finished-or-stopped',
      'a task started right after a pause': "Its job's own lock may be gone already.",
    },
  },
  'waiting for a lock': {
    mode: 'swarm',
    excuses: {
      'a guard refuses the call': 'limits.md',
      'the call has had no response': 'leases-and-locks.md#locks-and-elections',
      'access control is on': 'Tokens expire, and roles are revoked at random.',
      'a key of the application is in the way': 'It has the name of the record of the job.',
    },
  },

  // ---- times ----

  'times of revisions': {
    mode: 'swarm',
    excuses: {
      'wall clocks are wrong': 'history-reference.md#times-of-changes',
      'a write before the check was refused': 'A guard may refuse or delay it.',
      'recovered writes are dated later': 'history-reference.md#times-of-changes',
    },
  },

  // ---- nodes ----

  'nodes stay up': {
    mode: 'swarm',
    excuses: {
      'its disk failed': 'A node stops if it cannot write.',
      'a learner is too small': 'It stops with a message, and the operator adds memory.',
      'its disk was replaced': 'node-reference.md#older-copies',
    },
  },

  // ---- self-repair ----

  'regaining votes': {
    mode: 'self-repair',
    excuses: {
      'the majority is lost': 'recovery.md#a-majority-is-lost',
      'founders lost their disks in the first election':
        'They may have won it, for all that the others can tell.',
    },
  },
  'stopping retired copies': {
    mode: 'self-repair',
    excuses: {
      'no witness is running': 'node-reference.md#what-is-not-detected',
      'the copies have removed the witnesses': 'node-reference.md#what-is-not-detected',
    },
  },
  'refusing an earlier installation': {
    mode: 'self-repair',
    excuses: { 'the earlier cluster has no identity': 'Nothing tells its data from that of this one.' },
  },
  'one cluster after a recovery': { mode: 'self-repair' },

  // ---- archives ----

  'gaps in an archive': {
    mode: 'swarm',
    excuses: {
      'a compaction overtook a failed target': 'backup-reference.md#the-archive-and-compaction',
      'too many events were waiting': 'backup-reference.md#the-archive-and-compaction',
      'a standby copied its source again': 'It never had the revisions in between.',
      'a segment is damaged': 'backup-reference.md#archive-failures',
      'a first base arrived late': "The leader's successor had to archive nothing before its own.",
    },
  },
  'restore points': {
    mode: 'recovery',
    excuses: {
      'only the newest base is intact': 'After a damaged segment, no other is certain to lead to the end.',
    },
  },
  'deleting old keys': {
    mode: 'recovery',
    excuses: {
      'retention outlasts the run': 'backup-reference.md#retention',
      'damage stops retention': 'Nothing before a damaged base is deleted.',
    },
  },
  'restoring by time': {
    mode: 'recovery',
    excuses: {
      'the archive is late': 'Without a leader, nothing is archived.',
      'a clock was wrong at that time': 'backup-reference.md#a-wrong-clock',
    },
  },

  // ---- standbys and successors ----

  'a standby keeps following': {
    mode: 'recovery',
    excuses: {
      'the source differs': 'standby.md#a-stopped-standby',
      'the proof was compacted': 'backup-reference.md#standby-failures',
    },
  },
  "a standby's TTLs and times": {
    mode: 'recovery',
    excuses: {
      'a TTL is unknown': 'backup-reference.md#what-a-standby-copies',
      'the source keeps no times': 'etcd has none.',
    },
  },
  'successors move forward': {
    mode: 'recovery',
    excuses: {
      'a cluster has no identity': 'It is known only by its name, which other clusters may share.',
    },
  },
} as const satisfies Record<string, Row>

export type Check = keyof typeof CHECKS

export type Excuse = {
  [Name in Check]: (typeof CHECKS)[Name] extends { excuses: infer All } ? keyof All : never
}[Check]

/** Where an oracle reports what it has checked, excused and found. */
export interface Judge {
  checked(check: Check): void
  excuse(name: Excuse, applies?: boolean): boolean
  broken(rule: string, what: string): void
}

export const CHECK_NAMES = Object.keys(CHECKS) as readonly Check[]

export function needsOf(check: Check): readonly Need[] {
  return (CHECKS[check] as Row).needs ?? []
}

/** The excuses of a check, with their reasons. */
export function excusesOf(check: Check): Readonly<Record<string, string>> {
  return (CHECKS[check] as Row).excuses ?? {}
}
