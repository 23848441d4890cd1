// The paths that each check covers: those in which a mistake is of the kind that it looks for. Nearly every check
// executes most of `src`, so listing all that it executes would select everything for every change.
//
// `dir/` is everything in a directory, `*` is part of a name, `**/` is any directories, and `!` excludes. Markdown files
// match only patterns that end in `.md`. The helpers that a test or a campaign imports need not be listed.
import { SLOW_SUFFIX, SUITES } from '../lib/suites.mjs'

const SLOW_TESTS = `test/**/*${SLOW_SUFFIX}`
const NO_SUITES = SUITES.map((suite) => `!${suite}`)
const DEPENDENCIES = ['package.json', 'package-lock.json', '.npmrc']
const BUILD = [
  ...DEPENDENCIES,
  'tsconfig*.json',
  'scripts/bootstrap.mjs',
  'scripts/lib/',
  'src/resources/',
  'src/workarounds/',
]
const IMAGE = ['Dockerfile', '.dockerignore', 'docker/ready.sh']

const CONSENSUS = ['src/raft/', 'src/replica/']
const STORE = [...CONSENSUS, 'src/kv/', 'src/storage/', 'src/wire/', 'src/coordination/']
const REQUEST_PATH = ['src/client/', 'src/api/balsa/', 'src/requests/', 'src/transport/']
const ON_DISK = ['src/storage/', 'src/kv/rows/', 'src/kv/layout.ts', 'src/replica/state/']
const DURABILITY = [...ON_DISK, 'src/replica/driver.ts', 'src/replica/writes/']
const HEALTH = ['src/health/', 'src/replica/health/']
const MEMBERSHIP = ['src/replica/membership/', 'src/replica/peers/', 'src/server/**/*join*']
const LEASES = ['src/kv/leases.ts', 'src/replica/leases/', 'src/client/leases/', 'src/client/locks/']
const RECOVERY = ['src/backup/', 'src/standby/', 'src/common/clock-witness.ts', 'src/common/time-order.ts']
const RECOVERY_COMMANDS = ['src/cli/backup/', 'src/cli/commands/backup/']
const SCHEDULING = [
  'src/common/scheduler.ts',
  'src/common/fair-queue.ts',
  'src/server/memory-ledger.ts',
  'src/workarounds/garbage-limit.ts',
]
const ETCD_API = ['src/api/etcd/', 'src/api/queue/', 'protos/etcd/']

const POWER_CUTS = ['campaigns/power-cuts/', ...DURABILITY]
const DAMAGE = ['campaigns/damage/', ...ON_DISK, ...HEALTH, 'src/replica/loading.ts']
const MAELSTROM = ['campaigns/maelstrom/', 'src/tools/maelstrom/', 'src/cli/commands/tools/maelstrom.ts']
const KUBERNETES = ['campaigns/kubernetes/', 'deploy/helm/']

/** @type {Readonly<Record<string, readonly string[]>>} by the name of the check */
export const PATHS = {
  test: [
    ...['src/', 'api/', 'protos/', 'bench/', 'explore/', 'scripts/', 'deploy/', 'docs/', '**/*.md', ...BUILD],
    ...['.ci/', '.github/', '.gitattributes', '.gitignore', '.dependency-cruiser.mjs', ...IMAGE],
    ...['campaigns/wine/', 'test/', `!${SLOW_TESTS}`, ...NO_SUITES],
  ],
  slow: [
    ...['src/', 'protos/', 'deploy/', 'docs/*.md', 'scripts/test.mjs', ...BUILD],
    ...[SLOW_TESTS, 'test/recorded/', ...NO_SUITES],
  ],
  'released-interfaces': ['test/recorded/releases/', 'src/', 'protos/', 'CHANGELOG.md', ...BUILD],
  verify: [
    ...['ts', 'tsx', 'mts', 'mjs', 'cjs', 'js', 'json', 'md', 'yaml', 'yml', 'css', 'html'].map(
      (type) => `**/*.${type}`,
    ),
    '.prettierignore',
  ],
  sim: [
    ...[
      'campaigns/sim/',
      ...STORE,
      ...REQUEST_PATH,
      ...RECOVERY,
      ...HEALTH,
      'src/index.ts',
      'src/common/',
      'src/api/',
    ],
    ...['src/server/', 'src/watch/', 'src/telemetry/', 'src/tools/check/'],
  ],
  'sim-core': ['campaigns/sim/', ...STORE, ...REQUEST_PATH, 'src/tools/check/'],
  'sim-self-repair': [
    'campaigns/sim/',
    ...CONSENSUS,
    ...MEMBERSHIP,
    ...HEALTH,
    'src/storage/',
    'src/kv/history/',
  ],
  'sim-leases': ['campaigns/sim/', ...LEASES],
  'sim-recovery': ['campaigns/sim/', ...RECOVERY, 'src/kv/', 'src/storage/recovery/', 'src/replica/peers/'],
  'sim-lagging-leader': ['campaigns/sim/', ...RECOVERY, 'src/replica/while-leader.ts'],
  spec: ['campaigns/spec/', 'spec/', 'src/raft/', 'src/replica/driver.ts', 'src/replica/writes/'],
  'long-clusters': [
    ...['test/cluster/long/', ...CONSENSUS, ...REQUEST_PATH, ...RECOVERY, ...HEALTH, 'src/storage/'],
    ...['src/server/', 'src/cli/', 'src/config/', 'src/rpc/tls/', 'src/telemetry/', 'src/watch/'],
    'src/rpc/grpc-js/',
  ],
  soak: ['campaigns/soak/', ...STORE, ...REQUEST_PATH, 'src/tools/check/'],
  'soak-replace-nodes': ['campaigns/soak/', ...MEMBERSHIP, 'src/raft/', 'src/replica/state/'],
  'soak-rolling-restarts': [
    'campaigns/soak/',
    ...REQUEST_PATH,
    'src/replica/lifecycle/',
    'src/replica/peers/',
    'src/server/',
  ],
  coordination: [
    'campaigns/coordination/',
    ...LEASES,
    'src/client/',
    'src/api/balsa/',
    'src/watch/',
    'src/tools/chaos/',
  ],
  maelstrom: [...MAELSTROM, ...CONSENSUS, 'src/tools/check/'],
  'maelstrom-transactions': [...MAELSTROM, 'src/kv/transactions.ts'],
  'power-cuts': POWER_CUTS,
  'power-cuts-xfs': POWER_CUTS,
  'disk-faults': ['campaigns/disk-faults/', ...DURABILITY, ...HEALTH, 'src/common/system-errors.ts'],
  'disk-space': ['campaigns/disk-space/', ...ON_DISK, ...HEALTH, 'src/kv/history/'],
  damage: DAMAGE,
  'damage-large-store': [...DAMAGE, 'src/kv/index/'],
  overload: [
    'campaigns/overload/',
    ...SCHEDULING,
    'src/api/',
    'src/requests/',
    'src/rpc/',
    'src/watch/',
    'src/replica/reads/',
    'src/replica/writes/',
  ],
  'overload-rate-limits': ['campaigns/overload/', ...SCHEDULING, 'src/requests/', 'src/api/balsa/'],
  'overload-large-values': [
    'campaigns/overload/',
    ...SCHEDULING,
    ...HEALTH,
    'src/api/',
    'src/requests/',
    'src/replica/reads/',
    'src/watch/',
  ],
  'transaction-cost': ['campaigns/transaction-cost/', 'src/kv/'],
  http2: ['campaigns/http2/', 'src/rpc/'],
  fuzz: [
    'campaigns/fuzz/',
    'src/wire/',
    'src/rpc/',
    'src/api/etcd/',
    'src/backup/',
    'src/cli/backup/',
    'src/storage/leveldb/',
    'src/storage/snapshot/',
    'src/common/json.ts',
  ],
  'fuzz-decoders': ['test/wire/bad-input*', 'src/wire/', 'protos/'],
  robustness: ['campaigns/robustness/', ...ETCD_API, ...CONSENSUS, 'src/kv/', 'src/watch/'],
  failover: [
    'bench/failover/',
    'bench/clusters/',
    ...ETCD_API,
    ...CONSENSUS,
    'src/requests/',
    'src/transport/',
  ],
  impairments: [
    'campaigns/impairments/',
    'bench/failover/client/',
    'src/replica/lifecycle/',
    'src/client/dispatch/',
    'src/client/watches/watch.ts',
    'src/client/watches/feed-stream.ts',
    'src/client/admin/operator-call.ts',
    'examples/',
    '!examples/service/',
  ],
  balancers: [
    'campaigns/impairments/',
    'campaigns/compat/forwarder.ts',
    'campaigns/compat/proxy-recipes.ts',
    'docs/proxies.md',
    'src/client/dispatch/',
    'src/client/watches/feed-stream.ts',
    'src/client/network/cluster-call.ts',
  ],
  'compare-etcd': ['campaigns/compare-etcd/', ...ETCD_API, 'src/kv/', 'src/watch/'],
  'move-etcd': ['campaigns/move-etcd/', ...RECOVERY_COMMANDS, 'src/backup/etcd-snapshot/'],
  'grpc-js-library': [
    'src/grpc-js.ts',
    'src/rpc/grpc-js/',
    'src/client/network/',
    'test/support/grpc-js-library.ts',
    ...DEPENDENCIES,
  ],
  interop: ['campaigns/interop/', 'src/rpc/', 'protos/', 'src/server/reflection.ts'],
  protos: ['campaigns/protos/', 'campaigns/release/previous.ts', 'protos/', 'api/'],
  languages: [
    'campaigns/languages/',
    'docs/other-languages.md',
    'examples/',
    '!examples/service/',
    'api/',
    'src/api/balsa/',
    'src/kv/sessions.ts',
  ],
  compat: [
    'campaigns/compat/',
    ...ETCD_API,
    'src/rpc/',
    'src/backup/archive/',
    'src/outbound/',
    'src/telemetry/',
    'src/client/keyv.ts',
    'src/client/monitoring/',
    'deploy/monitoring/',
    'docs/proxies.md',
  ],
  'etcd-suites': ['campaigns/compat/', ...ETCD_API],
  'kube-apiserver': ['campaigns/compat/', ...ETCD_API],
  'node-versions': ['campaigns/node-versions/', 'src/workarounds/'],
  browser: [
    'test/browser/',
    'src/console/',
    'src/server/pages.ts',
    'src/server/cross-origin.ts',
    'scripts/lib/bundles.mjs',
    ...HEALTH,
  ],
  packages: [
    'test/packages/',
    'examples/',
    ...BUILD,
    'src/index.ts',
    'src/grpc-js.ts',
    'src/client/',
    'src/testing/',
    'src/server/index.ts',
    'src/server/embedded.ts',
    'LICENSE',
    'README.md',
    'docs/client.md',
    'docs/client-reference.md',
    'docs/transactions.md',
  ],
  'bare-machine': ['campaigns/bare-machine/', '.gitattributes', 'scripts/test.mjs'],
  installs: [
    'test/installs/',
    ...BUILD,
    'pnpm-workspace.yaml',
    'src/workarounds/file-handles.ts',
    'src/workarounds/second-leveldb.ts',
  ],
  'example-effects': [
    'test/example-effects/',
    'README.md',
    'docs/jobs.md',
    'docs/leases-and-locks.md',
    'docs/recipes.md',
    'examples/service/',
    'src/client/',
    'src/cli/commands/keys/lock.ts',
    'src/cli/job.ts',
  ],
  'released-examples': [
    'campaigns/released-examples/',
    'campaigns/release/previous.ts',
    'test/example-effects/',
    'src/client/',
    'src/cli/commands/keys/lock.ts',
  ],
  'released-commands': [
    'campaigns/released-commands/',
    'campaigns/release/previous.ts',
    'src/cli/commands/',
    'src/cli/with-client.ts',
    'src/replica/writes/details-guard.ts',
    'src/requests/rate-limits/',
  ],
  site: ['test/site/', 'site/', 'src/cli/run.ts', 'src/cli/program.ts', 'docs/', '**/*.md'],
  release: [
    'campaigns/release/',
    'scripts/release/',
    ...BUILD,
    ...IMAGE,
    'deploy/systemd/',
    'docs/releases.md',
  ],
  wine: ['campaigns/wine/', 'src/cli/launch.ts'],
  docker: [
    'test/docker/',
    '.ci/docker',
    ...IMAGE,
    ...DEPENDENCIES,
    'tsconfig.json',
    'scripts/lib/bundles.mjs',
    'docker/',
    'docker-compose.yaml',
    'deploy/compose/',
    'src/console/addresses.ts',
    'src/tools/chaos/',
    'src/config/',
  ],
  kubernetes: [...KUBERNETES, ...IMAGE, ...MEMBERSHIP, 'src/server/health*'],
  'kubernetes-rollouts': [
    ...KUBERNETES,
    'deploy/kubernetes/',
    'src/replica/lifecycle/',
    'src/server/health*',
  ],
  'kubernetes-restores': [...KUBERNETES, ...RECOVERY_COMMANDS, 'src/storage/recovery/'],
  'kubernetes-token-rotation': [
    ...KUBERNETES,
    'src/requests/issuers/',
    'src/client/access/credentials.ts',
    'src/client/access/token-renewal.ts',
    'src/client/access/renewing-runtime.ts',
    'src/outbound/',
  ],
  // Of these, only the files that a mutant or its catcher depends on select it; see parts.mjs.
  mutants: [
    ...['test/', ...NO_SUITES],
    'src/api/queue/',
    'src/api/balsa/locks/',
    'campaigns/mutants/',
    ...STORE,
    ...RECOVERY,
    'src/client/',
    'src/requests/',
    'src/server/',
    'src/watch/',
  ],
}
