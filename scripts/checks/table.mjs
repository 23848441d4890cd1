// Every check of the project. `.ci/run`, `npm run check`, `npm run campaign` and the table in docs/testing.md all come
// from here. paths.mjs has the paths that each check covers.

/**
 * @typedef {object} Check
 * @property {string} name
 * @property {number} seconds its typical duration on two cores, not counting what it installs; durations.mjs updates it
 * @property {string} summary what it looks for
 * @property {string} command a shell command, in which SEED stands for a number
 * @property {import('./needs.mjs').Need[]} needs
 * @property {Gate} gate
 * @property {boolean} usesOwnNode whether the result is the same whichever Node.js starts it
 * @property {boolean} maySkip whether it skips parts by design, or without test data from outside this repository
 * @property {boolean} needsCommit whether it refuses a tree with uncommitted changes
 * @property {boolean} isCampaign whether `campaigns` has a program of this name
 * @property {string} [part] what it was narrowed to for a change, in which case `seconds` is only an upper bound
 */

/**
 * When the gate runs a check:
 * - `always`: for every commit, and it fails if there is no time.
 * - `if time`: for every commit, if there is time. These are the simulator's, which find the most bugs.
 * - `share`: for a change that it covers, and in one share.
 * - `change`: for a change that it covers.
 * - `change, last`: the same, but after all of the simulator's.
 * - `never`: it is left to the full run.
 *
 * @typedef {'always' | 'if time' | 'share' | 'change' | 'change, last' | 'never'} Gate
 */

/** @typedef {Partial<Pick<Check, 'needs' | 'gate' | 'usesOwnNode' | 'maySkip' | 'needsCommit'>>} Traits */

/** @type {(name: string, seconds: number, summary: string, command: string, traits?: Traits) => Check} */
function check(name, seconds, summary, command, traits = {}) {
  const { needs = [], gate = 'share', usesOwnNode = false, maySkip = false, needsCommit = false } = traits
  const isCampaign = `${command} `.startsWith(campaign(`${name} `))
  return { name, seconds, summary, command, needs, gate, usesOwnNode, maySkip, needsCommit, isCampaign }
}

/** @param {string} args */
function campaign(args) {
  return `npm run --silent campaign -- ${args}`
}

/** @type {Traits} */
const SIMULATOR = { gate: 'if time' }

/** @type {Traits} */
const KUBERNETES = { gate: 'change, last', usesOwnNode: true }

/** The library's quick tests, and others in which it has real connections. */
const LIBRARY_TESTS = [
  'test/client/',
  ...['behind-a-proxy', 'changes', 'mistakes', 'stopping', 'token-rotation'].map(
    (name) => `test/client/${name}`,
  ),
  ...['test/cluster/tls.slow', 'test/cluster/watch.slow', 'test/requests/tokens/cluster'],
  ...['test/api/balsa/access-control.slow', 'test/api/balsa/message-sizes', 'test/api/revocation'],
  ...['test/server/ipv6', 'test/server/stopping.test'],
]

/** @type {readonly Check[]} */
// prettier-ignore
export const CHECKS = [
  check('test', 315, 'bugs that show quickly, with only Node.js', 'npm test', { gate: 'always', needs: ['age'], maySkip: true }),
  check('slow', 1056, 'bugs that take real processes or many seeds', 'npm test -- --slow', { gate: 'always', needs: ['helm', 'strace'] }),
  check('released-interfaces', 97, "changes to a release's interfaces", 'npm test -- test/recorded/releases/ --timeout 300', { gate: 'always' }),
  check('verify', 329, 'errors of types, lint, formatting and imports', 'npm run --silent verify', { gate: 'always', usesOwnNode: true }),
  check('sim', 275, 'bugs between features in simulated clusters', campaign('sim --from SEED --seeds 200'), { gate: 'always' }),
  check('sim-core', 178, 'Raft and linearizability bugs in longer runs', campaign('sim --core --from SEED --seeds 300 --rate 8'), SIMULATOR),
  check('sim-self-repair', 142, "the same with lost disks and an operator's mistakes", campaign('sim --self-repair --from SEED --seeds 200 --rate 4'), SIMULATOR),
  check('sim-leases', 97, 'the same with leases and locks', campaign('sim --core --from SEED --seeds 60 --rate 8 --lease-holders 2 --lock-takers 3'), SIMULATOR),
  check('sim-recovery', 129, 'the same with archives, standbys and restores', campaign('sim --recovery --from SEED --seeds 300'), SIMULATOR),
  check('sim-lagging-leader', 69, 'the same when a lagging node takes over', campaign('sim --recovery --from SEED --seeds 100 --nodes 3 --faults lagging-successor'), SIMULATOR),
  check('spec', 300, 'flaws in the protocol, and code that departs from it', campaign('spec --seed SEED'), { needs: ['spin'], usesOwnNode: true }),
  check('long-clusters', 540, 'bugs in long-running clusters', 'npm test -- test/cluster/long', { needs: ['strace'] }),
  check('soak', 90, 'lost or duplicated writes under kill -9', campaign('soak --seed SEED --kills 100')),
  check('soak-replace-nodes', 40, 'the same while nodes are replaced', campaign('soak --seed SEED --kills 12 --replace')),
  check('soak-rolling-restarts', 25, 'the same during rolling restarts', campaign('soak --seed SEED --rolling 3 --move')),
  check('coordination', 70, 'missed changes, doubly held locks and lost jobs', campaign('coordination --seed SEED')),
  check('maelstrom', 50, 'wrong results on a Maelstrom-style network', campaign('maelstrom --seed SEED --nemesis partition --time-limit 40')),
  check('maelstrom-transactions', 50, 'the same for transactions', campaign('maelstrom --seed SEED -w txn-list-append --nemesis partition --time-limit 40')),
  check('power-cuts', 300, 'writes that a power cut loses on ext4', campaign('power-cuts --seed SEED'), { needs: ['strace'] }),
  check('power-cuts-xfs', 300, 'the same on XFS', campaign('power-cuts --seed SEED --fs xfs'), { gate: 'never', needs: ['strace', 'xfsprogs'] }),
  check('disk-faults', 210, 'mishandled write errors', campaign('disk-faults'), { needs: ['strace'] }),
  check('disk-space', 80, 'space that is never reclaimed', campaign('disk-space --seed SEED')),
  check('damage', 25, 'undetected file corruption', campaign('damage --seed SEED')),
  check('damage-large-store', 45, 'the same in a store that starts from summaries', campaign('damage --seed SEED --large --count 100')),
  check('overload', 540, 'heavy clients that stall or kill a node', campaign('overload --no-latency-check'), { needs: ['h2load'] }),
  check('overload-rate-limits', 60, 'the same with rate limits', campaign('overload --rate-limit --no-latency-check'), { needs: ['h2load'] }),
  check('overload-large-values', 600, 'responses that outgrow the memory limit', campaign('overload --large-values --memory 256')),
  check('transaction-cost', 45, 'transactions that do too much work for their size', campaign('transaction-cost --seed SEED')),
  check('http2', 35, 'HTTP/2 protocol errors', campaign('http2 --seed SEED --seconds 30')),
  check('fuzz', 60, 'input that crashes or hangs a parser', campaign('fuzz --short')),
  check('fuzz-decoders', 120, 'the same for every message type', 'BALSA_BAD_INPUTS=500 npm test -- test/wire/bad-input --timeout 600'),
  check('robustness', 155, "responses and events that etcd's validators reject", campaign('robustness --seed SEED --short'), { needs: ['go'] }),
  check('failover', 60, "errors that etcd's client sees when the leader fails", 'npm run --silent bench -- failover --systems balsa --parts faults --faults 12 --parallel 1 --no-latency-check', { needs: ['go'] }),
  check('impairments', 600, 'clients that one impaired node stops', campaign('impairments --systems balsa --parallel 2'), { gate: 'change', needs: ['go', 'protoc', 'strace'] }),
  check('balancers', 600, 'the same behind a load balancer', campaign('impairments --via tcp,nginx,haproxy --parallel 2'), { gate: 'change', needs: ['go', 'nginx', 'haproxy', 'strace'] }),
  check('compare-etcd', 25, "responses that differ from etcd's", campaign('compare-etcd --seed SEED'), { needs: ['etcd'] }),
  check('move-etcd', 30, 'data changed by a move from or to etcd', campaign('move-etcd --seed SEED'), { needs: ['etcd'] }),
  check('grpc-js-library', 180, 'bugs in the library on grpc-js', `npm test -- --grpc-js ${LIBRARY_TESTS.join(' ')}`),
  check('interop', 90, 'failures with gRPC in Go, Python and JavaScript', campaign('interop'), { needs: ['go'] }),
  check('protos', 120, '.proto files that break a release, or do not compile', campaign('protos'), { gate: 'change', needs: ['go', 'maven'], usesOwnNode: true }),
  check('languages', 400, 'bugs in the examples for Python, Go and grpc-js', campaign('languages'), { gate: 'change', needs: ['go', 'protoc', 'grpcurl'] }),
  check('compat', 650, 'incompatibilities with other software', campaign('compat'), { needs: ['postgresql', 'nginx', 'haproxy', 'caddy', 'prometheus', 'strace'], maySkip: true }),
  check('etcd-suites', 1200, "failures in etcd's and Kubernetes' own tests", campaign('compat etcdctl etcd kubernetes'), { gate: 'change', needs: ['go', 'etcd'] }),
  check('kube-apiserver', 300, 'faults and upgrades that disrupt kube-apiserver', campaign('compat kube-faults kube-upgrade'), { gate: 'never', needs: ['kube-apiserver', 'strace'] }),
  check('node-versions', 45, 'workarounds that a version of Node.js breaks', campaign('node-versions'), { gate: 'never', usesOwnNode: true }),
  check('browser', 80, 'bugs in the console', 'npm test -- test/browser', { needs: ['chromium'] }),
  check('packages', 205, 'packages and examples that fail once installed', 'npm test -- test/packages examples/ --timeout 400', { gate: 'change, last' }),
  check('bare-machine', 420, 'tests that need more than Node.js and npm', campaign('bare-machine'), { gate: 'change, last', needsCommit: true, maySkip: true }),
  check('installs', 420, 'failures under npm, pnpm, Yarn, Bun or Deno', 'npm test -- test/installs --timeout 1200', { gate: 'change, last', usesOwnNode: true }),
  check('example-effects', 180, 'examples that repeat or lose work after a fault', 'npm test -- test/example-effects --timeout 900', { gate: 'change' }),
  check('released-examples', 360, "changes in what the last release's examples do", campaign('released-examples'), { gate: 'change' }),
  check('released-commands', 360, 'changes in what commands do and cost', campaign('released-commands'), { gate: 'change' }),
  check('site', 240, 'broken links, search and layout on the website', 'npm test -- test/site --timeout 900', { gate: 'change', needs: ['chromium'], usesOwnNode: true }),
  check('release', 900, 'executables and packages that fail once downloaded', campaign('release'), { gate: 'change, last', needs: ['qemu', 'systemd', 'lintian'], usesOwnNode: true, needsCommit: true }),
  check('wine', 600, 'tests that fail on Node.js for Windows', campaign('wine'), { gate: 'never', needs: ['wine'], usesOwnNode: true, maySkip: true }),
  check('docker', 600, 'bugs in the image and the Compose files', 'bash .ci/docker', { gate: 'change, last', needs: ['chromium'], usesOwnNode: true }),
  check('kubernetes', 625, 'failed calls and lost writes with the Helm chart', campaign('kubernetes --only helm-test,delete-leader,delete-volume,damage-volume,rollout,scale,drain,upgrade,lose-majority'), KUBERNETES),
  check('kubernetes-rollouts', 490, 'installations and upgrades that hang', campaign('kubernetes --only rollout-fix,upgrade-chart,wrong-image,apply'), KUBERNETES),
  check('kubernetes-restores', 910, 'clusters that an interrupted restore splits', campaign('kubernetes --only restore,recover,install-restore'), KUBERNETES),
  check('kubernetes-token-rotation', 760, 'pods that lose access when their token is replaced', campaign('kubernetes --only service-account'), KUBERNETES),
  check('mutants', 740, 'deliberate bugs that no test catches', campaign('mutants'), { usesOwnNode: true }),
]

/** Other names that are accepted wherever a check's name is. */
export const ALIASES = new Map([
  ['releases', 'released-interfaces'],
  ['core', 'sim-core'],
  ['self-repair', 'sim-self-repair'],
  ['leases', 'sim-leases'],
  ['recovery', 'sim-recovery'],
  ['successors', 'sim-lagging-leader'],
  ['clusters', 'long-clusters'],
  ['members', 'soak-replace-nodes'],
  ['rolling', 'soak-rolling-restarts'],
  ['lists', 'maelstrom-transactions'],
  ['xfs', 'power-cuts-xfs'],
  ['large-damage', 'damage-large-store'],
  ['rate-limits', 'overload-rate-limits'],
  ['large-values', 'overload-large-values'],
  ['work', 'transaction-cost'],
  ['decoders', 'fuzz-decoders'],
  ['rollouts', 'kubernetes-rollouts'],
  ['restores', 'kubernetes-restores'],
  ['accounts', 'kubernetes-token-rotation'],
])

export const NAME_WIDTH = Math.max(...CHECKS.map(({ name }) => name.length))

/** @param {string} name or an alias */
export function findCheck(name) {
  return CHECKS.find((it) => it.name === (ALIASES.get(name) ?? name))
}

/** @param {string} names or aliases, separated by commas */
export function parseChecks(names) {
  return names.split(',').map((name) => {
    const found = findCheck(name)
    if (found === undefined)
      throw new Error(`There is no check "${name}"; npm run check -- --help lists them.`)
    return found
  })
}

/**
 * The seconds after which a check counts as hung. Its first run also downloads and builds.
 *
 * @param {Check} check
 */
export function timeoutOf({ seconds }) {
  return 900 + 3 * seconds
}

/**
 * The options with which the full run can pass on GitHub's runners. They have no shared test data, and the Kubernetes
 * lab needs Debian 12 and cgroup v1.
 */
export function nightlyExclusions() {
  const namesOf = (/** @type {Check[]} */ checks) => checks.map(({ name }) => name).join(',')
  const inLab = CHECKS.filter(({ command }) => command.includes(campaign('kubernetes')))
  const withSkips = CHECKS.filter(({ maySkip }) => maySkip)
  return `--skip ${namesOf(inLab)} --allow-skips ${namesOf(withSkips)}`
}

/** The time for one share, in seconds. A longer check gets a share to itself. */
export const SHARE_SECONDS = 575

/**
 * Divides the rotating checks into as few shares as fit, of about equal duration.
 *
 * @param {readonly Check[]} checks
 * @returns {Check[][]}
 */
export function sharesOf(checks) {
  const rotating = checks.filter(({ gate }) => gate === 'share')
  for (let count = 1; ; count++) {
    /** @type {Check[][]} */
    const shares = Array.from({ length: count }, () => [])
    for (const each of rotating.toSorted((a, b) => b.seconds - a.seconds))
      shares.reduce((best, share) => (secondsOf(share) < secondsOf(best) ? share : best)).push(each)
    if (shares.every((share) => secondsOf(share) <= SHARE_SECONDS || share.length === 1))
      return shares.map((share) => rotating.filter((each) => share.includes(each)))
  }
}

/** @param {readonly Pick<Check, 'seconds'>[]} checks */
export function secondsOf(checks) {
  return checks.reduce((sum, { seconds }) => sum + seconds, 0)
}
