// Every check of the project. `.ci/run`, `npm run check`, `npm run campaign` and the tables in the documentation all
// come from here.

/** The gate runs for every commit. Each other group runs before a change to its subject is done. */
export const GROUPS = /** @type {const} */ ([
  'gate',
  'consensus',
  'disk',
  'client',
  'load',
  'etcd',
  'shipping',
  'kubernetes',
])

/** @typedef {(typeof GROUPS)[number]} Group */

/**
 * @typedef {object} Check
 * @property {Group} group
 * @property {string} name
 * @property {string} summary what it looks for
 * @property {string} command a shell command, in which SEED stands for a number
 * @property {number} timeoutSeconds when it counts as hung. Its first run also downloads and builds.
 * @property {import('./needs.mjs').Need[]} needs
 * @property {boolean} maySkip whether it skips parts by design, or without test data from outside this repository
 * @property {boolean} needsCommit whether it refuses a tree with uncommitted changes
 * @property {boolean} isCampaign whether `campaigns` has a program of this name
 * @property {string} [part] what it was narrowed to for a change
 */

/** @typedef {Partial<Pick<Check, 'needs' | 'maySkip' | 'needsCommit'> & { timeoutMinutes: number }>} Traits */

/** @type {(group: Group, name: string, summary: string, command: string, traits?: Traits) => Check} */
function check(group, name, summary, command, { timeoutMinutes = 30, ...traits } = {}) {
  const isCampaign = `${command} `.startsWith(campaign(`${name} `))
  const defaults = { needs: [], maySkip: false, needsCommit: false }
  return {
    group,
    name,
    summary,
    command,
    timeoutSeconds: 60 * timeoutMinutes,
    isCampaign,
    ...defaults,
    ...traits,
  }
}

/** @param {string} args */
function campaign(args) {
  return `npm run --silent campaign -- ${args}`
}

export const SLOW = 'npm test -- --slow'

/** The slow tests for which the gate has no time, by the check that runs them. */
const SLOWEST_TESTS = {
  'sim-tests': ['test/campaigns/sim/'],
  procedures: [
    ...['test/cluster/procedures/', 'test/cluster/removed-installation', 'test/cluster/second-cluster'],
    ...['test/server/rolling-restart.slow', 'test/standby/recovery.slow'],
  ],
  'released-data': ['test/recorded/release-'],
  'slow-clients': [
    ...['test/cli/impaired-endpoint', 'test/cli/one-address', 'test/api/revocation', 'test/docs/equivalents'],
    ...['test/cli/keys/wrapped-command', 'test/cli/access/issuers.slow', 'test/client/mistakes'],
    ...['test/cluster/tls.slow', 'test/requests/tokens/cluster', 'test/api/balsa/access-control.slow'],
    ...['test/server/other-machines', 'test/docs/hardships'],
  ],
  'slow-load': [
    ...['test/requests/long-operations', 'test/server/unexpected-errors', 'test/replica/speed/day'],
    ...[
      'test/replica/speed/own-traffic',
      'test/replica/flow/disks-and-links',
      'test/rpc/stack-faults',
      'test/client/bursts',
      'test/client/queue-cost',
      'test/conformance/transport.slow',
    ],
  ],
}

/** @param {keyof typeof SLOWEST_TESTS} name */
function slowTests(name) {
  return `${SLOW} ${SLOWEST_TESTS[name].join(' ')}`
}

/** The library's quick tests, and others in which it has real connections. */
const LIBRARY_TESTS = [
  'test/client/',
  ...['behind-a-proxy', 'changes', 'mistakes', 'paused-follower', 'stopping', 'token-rotation'].map(
    (name) => `test/client/${name}`,
  ),
  ...['test/cluster/tls.slow', 'test/cluster/watch.slow', 'test/requests/tokens/cluster'],
  ...['test/api/balsa/access-control.slow', 'test/api/balsa/message-sizes', 'test/api/revocation'],
  ...['test/server/ipv6', 'test/server/stopping.test'],
]

/** @type {readonly Check[]} */
// prettier-ignore
export const CHECKS = [
  check('gate', 'test', 'bugs that show quickly, with only Node.js', 'npm test', { needs: ['age'], maySkip: true, timeoutMinutes: 40 }),
  check('gate', 'slow', 'bugs that take real processes or many seeds', `${SLOW} --except ${Object.values(SLOWEST_TESTS).flat().join(',')}`, { needs: ['helm', 'strace'], timeoutMinutes: 70 }),
  check('gate', 'released-interfaces', "breaks of what the last release's manual shows", 'npm test -- test/recorded/releases/ --timeout 300'),
  check('gate', 'verify', 'errors of types, lint, formatting and imports', 'npm run --silent verify', { timeoutMinutes: 40 }),
  check('gate', 'linters', 'errors of lint in Go, Python and shell', 'node scripts/checks/linters.mjs', { needs: ['go', 'ruff', 'shellcheck'] }),
  check('gate', 'sim', 'bugs between features in simulated clusters', campaign('sim --from SEED --seeds 200 --all-checks')),
  check('gate', 'sim-core', 'Raft and linearizability bugs in longer runs', campaign('sim --core --from SEED --seeds 300 --rate 8')),
  check('gate', 'sim-self-repair', "the same with lost disks and an operator's mistakes", campaign('sim --self-repair --from SEED --seeds 200 --rate 4 --all-checks')),
  check('gate', 'sim-leases', 'the same with leases and locks', campaign('sim --core --from SEED --seeds 60 --rate 8 --lease-holders 2 --lock-takers 3 --all-checks')),
  check('gate', 'sim-recovery', 'the same with archives, standbys and restores', campaign('sim --recovery --from SEED --seeds 300 --all-checks')),
  check('gate', 'sim-lagging-leader', 'the same when a lagging node takes over', campaign('sim --recovery --from SEED --seeds 100 --nodes 3 --faults lagging-successor')),
  check('gate', 'soak-replace-nodes', 'the same while nodes are replaced', campaign('soak --seed SEED --kills 12 --replace')),
  check('gate', 'soak-rolling-restarts', 'the same during rolling restarts', campaign('soak --seed SEED --rolling 3 --move')),
  check('gate', 'coordination', 'missed changes, doubly held locks and lost jobs', campaign('coordination --seed SEED')),
  check('gate', 'maelstrom', 'wrong results on a Maelstrom-style network', campaign('maelstrom --seed SEED --nemesis partition --time-limit 40')),
  check('gate', 'maelstrom-transactions', 'the same for transactions', campaign('maelstrom --seed SEED -w txn-list-append --nemesis partition --time-limit 40')),
  check('gate', 'damage', 'undetected file corruption', campaign('damage --seed SEED')),
  check('gate', 'damage-large-store', 'the same in a store that starts from summaries', campaign('damage --seed SEED --large --count 100')),
  check('gate', 'transaction-cost', 'transactions that do too much work for their size', campaign('transaction-cost --seed SEED')),
  check('gate', 'http2', 'HTTP/2 protocol errors', campaign('http2 --seed SEED --seconds 30')),
  check('gate', 'fuzz', 'input that crashes or hangs a parser', campaign('fuzz --short')),

  check('consensus', 'spec', 'flaws in the protocol, and code that departs from it', campaign('spec --seed SEED'), { needs: ['spin'] }),
  check('consensus', 'sim-tests', "the simulator's own bugs, and seeds that once failed", slowTests('sim-tests')),
  check('consensus', 'fresh-swarm', 'rare bugs between features, in 12 minutes of new seeds', campaign('sim --from SEED --minutes 12')),
  check('consensus', 'fresh-core', 'the same in Raft, in 3 minutes', campaign('sim --core --from SEED --minutes 3 --rate 8')),
  check('consensus', 'fresh-self-repair', 'the same with lost disks, in 2 minutes', campaign('sim --self-repair --from SEED --minutes 2 --rate 4')),
  check('consensus', 'fresh-recovery', 'the same with archives and standbys, in 3 minutes', campaign('sim --recovery --from SEED --minutes 3')),
  check('consensus', 'procedures', 'procedures of the manual that fail on some cluster', slowTests('procedures')),
  check('consensus', 'long-clusters', 'bugs in long-running clusters', 'npm test -- test/cluster/long', { needs: ['strace'], timeoutMinutes: 50 }),
  check('consensus', 'soak', 'lost or duplicated writes under kill -9', campaign('soak --seed SEED --kills 100')),
  check('consensus', 'mutants', 'deliberate bugs that no test catches', campaign('mutants'), { timeoutMinutes: 60 }),

  check('disk', 'released-data', "a release's archives and standbys that no longer work", slowTests('released-data')),
  check('disk', 'power-cuts', 'writes that a power cut loses on ext4', campaign('power-cuts --seed SEED'), { needs: ['strace'] }),
  check('disk', 'power-cuts-xfs', 'the same on XFS', campaign('power-cuts --seed SEED --fs xfs'), { needs: ['strace', 'xfsprogs'] }),
  check('disk', 'damage-segments', 'undetected corruption in a log that has rotated', campaign('damage --seed SEED --segments')),
  check('disk', 'disk-faults', 'mishandled write errors', campaign('disk-faults'), { needs: ['strace'] }),
  check('disk', 'disk-space', 'space that is never reclaimed', campaign('disk-space --seed SEED')),

  check('client', 'slow-clients', 'bugs in commands, logins and TLS on real clusters', slowTests('slow-clients')),
  check('client', 'browser', 'bugs in the console', 'npm test -- test/browser', { needs: ['chromium'] }),
  check('client', 'failover', "errors that etcd's client sees when the leader fails", 'npm run --silent bench -- failover --systems balsa --parts faults --faults 12 --parallel 1 --no-latency-check', { needs: ['go'] }),
  check('client', 'grpc-js-library', 'bugs in the library on the oldest and newest grpc-js', `bash .ci/grpc-js-range ${LIBRARY_TESTS.join(' ')}`, { maySkip: true }),
  check('client', 'interop', 'failures with gRPC in Go, Python and JavaScript', campaign('interop'), { needs: ['go'] }),
  check('client', 'languages', 'bugs in the examples for Python, Go and grpc-js', campaign('languages'), { needs: ['go', 'protoc', 'grpcurl'], timeoutMinutes: 40 }),
  check('client', 'example-effects', 'examples that repeat or lose work after a fault', 'npm test -- test/example-effects --timeout 900'),
  check('client', 'released-examples', "changes in what the last release's examples do", campaign('released-examples'), { timeoutMinutes: 40 }),
  check('client', 'released-commands', 'changes in what commands do and cost', campaign('released-commands'), { timeoutMinutes: 50 }),
  check('client', 'impairments', 'clients that one impaired node stops', campaign('impairments --systems balsa'), { needs: ['go', 'protoc', 'strace'], timeoutMinutes: 50 }),
  check('client', 'stale-nodes', 'stock clients that stay at a stale node', campaign('stale-nodes --systems current --faults hung,cut-off'), { needs: ['go', 'strace'] }),
  check('client', 'balancers', 'the same behind a load balancer', campaign('impairments --via tcp,nginx,haproxy'), { needs: ['go', 'nginx', 'haproxy', 'strace'], timeoutMinutes: 50 }),

  check('load', 'slow-load', 'long operations and errors that stall a node', slowTests('slow-load')),
  check('load', 'aging', 'costs that grow with the age of a cluster', campaign('aging')),
  check('load', 'fuzz-decoders', 'the same for every message type', 'BALSA_BAD_INPUTS=500 npm test -- test/wire/bad-input --timeout 600'),
  check('load', 'overload-rate-limits', 'the same with rate limits', campaign('overload --rate-limit --no-latency-check'), { needs: ['h2load'] }),
  check('load', 'overload', 'heavy clients that stall or kill a node', campaign('overload --no-latency-check'), { needs: ['h2load'], timeoutMinutes: 50 }),
  check('load', 'overload-large-values', 'responses that outgrow the memory limit', campaign('overload --large-values --memory 256'), { timeoutMinutes: 50 }),

  check('etcd', 'compare-etcd', "responses that differ from etcd's", campaign('compare-etcd --seed SEED'), { needs: ['etcd'] }),
  check('etcd', 'move-etcd', 'data changed by a move from or to etcd', campaign('move-etcd --seed SEED'), { needs: ['etcd'] }),
  check('etcd', 'robustness', "responses and events that etcd's validators reject", campaign('robustness --seed SEED --short'), { needs: ['go'] }),
  check('etcd', 'compat', 'incompatibilities with other software', campaign('compat'), { needs: ['postgresql', 'nginx', 'haproxy', 'caddy', 'prometheus', 'strace'], maySkip: true, timeoutMinutes: 50 }),
  check('etcd', 'kube-apiserver', 'faults and upgrades that disrupt kube-apiserver', campaign('compat kube-faults kube-upgrade'), { needs: ['kube-apiserver', 'strace'] }),
  check('etcd', 'etcd-suites', "failures in etcd's and Kubernetes' own tests", campaign('compat etcdctl etcd kubernetes'), { needs: ['go', 'etcd'], timeoutMinutes: 80 }),

  check('shipping', 'protos', '.proto files that break a release, or do not compile', campaign('protos'), { needs: ['go', 'maven'] }),
  check('shipping', 'packages', 'packages and examples that fail once installed', 'npm test -- test/packages examples/ --timeout 400'),
  check('shipping', 'site', 'broken links, search and layout on the website', 'npm test -- test/site --timeout 900', { needs: ['chromium'] }),
  check('shipping', 'bare-machine', 'tests that need more than Node.js and npm', campaign('bare-machine'), { needsCommit: true, maySkip: true, timeoutMinutes: 40 }),
  check('shipping', 'installs', 'failures under npm, pnpm, Yarn, Bun or Deno', 'npm test -- test/installs --timeout 1200', { timeoutMinutes: 40 }),
  check('shipping', 'docker', 'bugs in the image and the Compose files', 'bash .ci/docker', { needs: ['chromium'], timeoutMinutes: 50 }),
  check('shipping', 'release', 'executables and packages that fail once downloaded', campaign('release'), { needs: ['qemu', 'systemd', 'lintian'], needsCommit: true, timeoutMinutes: 60 }),

  check('kubernetes', 'kubernetes', 'failed calls and lost writes with the Helm chart', campaign('kubernetes --only helm-test,delete-leader,delete-volume,damage-volume,rollout,scale,drain,lose-majority'), { timeoutMinutes: 50 }),
  check('kubernetes', 'kubernetes-rollouts', 'installations and upgrades that hang', campaign('kubernetes --only rollout-fix,upgrade-plain,upgrade-tls,upgrade-certs,upgrade-auth,turn-tls-on,wrong-image,apply,manifests,old-manifests,move-to-chart'), { timeoutMinutes: 90 }),
  check('kubernetes', 'kubernetes-restores', 'clusters that an interrupted restore splits', campaign('kubernetes --only restore,recover,install-restore'), { timeoutMinutes: 70 }),
  check('kubernetes', 'kubernetes-token-rotation', 'pods that lose access when their token is replaced', campaign('kubernetes --only service-account'), { timeoutMinutes: 60 }),
]

export const NAME_WIDTH = Math.max(...CHECKS.map(({ name }) => name.length))

/** @param {string} name */
export function findCheck(name) {
  return CHECKS.find((it) => it.name === name)
}

/** @param {string} names separated by commas */
export function parseChecks(names) {
  return names.split(',').map((name) => {
    const found = findCheck(name)
    if (found === undefined)
      throw new Error(`There is no check "${name}"; npm run check -- --help lists them.`)
    return found
  })
}

/** @param {Group} group */
export function checksOf(group) {
  return CHECKS.filter((it) => it.group === group)
}

/** @param {readonly Check[]} checks */
export function namesOf(checks) {
  return checks.map(({ name }) => name).join(', ')
}
