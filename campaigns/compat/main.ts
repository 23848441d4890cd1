// Other software is installed at pinned versions, and a suite whose requirements are missing is reported as skipped.
// Intentional differences from etcd are recorded in each suite, which fails if one disappears.
//
//   gateway                          JSON gateway requests, compared with etcd's responses
//   etcd3, follower                  npm's etcd3 client, directly and through a follower
//   etcd3gw, tooz                    the test suites of these OpenStack libraries
//   patroni                          a PostgreSQL switchover and failover
//   nginx, haproxy, caddy, traefik   the proxy configurations in docs/proxies.md
//   proxy-failures                   those configurations, during elections and with failed nodes
//   prometheus                       Balsa's alerts and dashboard queries
//   etcd-alerts                      etcd's alerts and dashboard
//   minio, seaweedfs                 the archive, under load and crashes
//   etcdctl                          a session, compared with real etcd
//   etcd                             etcd's own API tests
//   kubernetes                       the Kubernetes custom resource tests
//   kube-faults                      kube-apiserver, through rolling restarts, crashed leaders and a hung disk
//   kube-upgrade                     kube-apiserver, through a rolling upgrade from the previous release
//
// To skip installing and building for those two, set KUBE_APISERVER to a binary, and PREVIOUS_RELEASE to a built clone.
// kubernetes-faults.ts runs the same faults on real etcd too, and prints a table.
//
// To skip building etcd, set ETCD to a 3.7.4 binary with etcdctl and etcdutl next to it. Two of etcd's member removal
// tests have short startup timeouts, and fail on a busy machine.
//
// minio and seaweedfs hold the server to the object store's contract. They then archive a cluster under load, kill the
// leader, a follower and the server, and compare restores of random moments with the cluster's history. Each does so
// without encryption, and with encryption and a key rotation; only MinIO runs with Object Lock. One of the two runs
// uses credentials that last six seconds. No suite contacts a cloud.
import { Command } from 'commander'
import { apiServerFaults, apiServerUpgrade } from './apiserver/suites.ts'
import { minio, seaweedfs } from './archive/suites.ts'
import { etcd3, etcd3AtFollower } from './etcd3.ts'
import { etcdctl } from './etcdctl.ts'
import { etcdTests } from './etcd-tests.ts'
import { gateway } from './gateway.ts'
import { kubernetes } from './kubernetes.ts'
import { patroni } from './patroni.ts'
import { etcdAlerts, prometheus } from './prometheus.ts'
import { proxies } from './proxies.ts'
import { proxyFailures } from './proxy-failures.ts'
import { etcd3gw, tooz } from './python.ts'
import { Checks, MissingDependencyError, type Suite } from './suite.ts'

const SUITES: readonly Suite[] = [
  ...[gateway, etcd3, etcd3AtFollower, etcd3gw, tooz, patroni],
  ...proxies,
  proxyFailures,
  prometheus,
  etcdAlerts,
  minio,
  seaweedfs,
  ...[etcdctl, etcdTests, kubernetes, apiServerFaults, apiServerUpgrade],
]

const names = SUITES.map(({ name }) => name).join(', ')
const program = new Command('npm run campaign -- compat')
  .description(
    'Runs etcd clients, third-party test suites, proxies, Prometheus and S3 servers against fresh nodes.',
  )
  .argument('[suites...]', `any of ${names}; default: those that take less than two minutes`)
  .option('--all', 'run all suites')
  .addHelpText(
    'after',
    `\nThey need:\n${SUITES.map(({ name, needs }) => `  ${name.padEnd(14)} ${needs}`).join('\n')}`,
  )
program.parse()
const { all = false } = program.opts<{ all?: boolean }>()
const unknown = program.args.find((arg) => !SUITES.some(({ name }) => name === arg))
if (unknown !== undefined) program.error(`unknown suite ${unknown}; choose from ${names}`)
const chosen = SUITES.filter(({ name, isLong }) =>
  program.args.length > 0 ? program.args.includes(name) : all || isLong !== true,
)

// Exit explicitly so that child processes and temporary files are cleaned up.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

const total = { passed: 0, failed: 0, skipped: 0 }
for (const { name, known, run } of chosen) {
  console.log(`\n==== ${name}`)
  const checks = new Checks(known)
  try {
    await run(checks)
    if (checks.passed + checks.failed === 0) checks.report(name, 'no checks ran')
  } catch (error) {
    if (error instanceof MissingDependencyError) {
      console.log(`######## SKIPPED: ${name}: ${error.message} ########`)
      total.skipped++
    } else checks.report(name, error instanceof Error ? error.message : String(error))
  }
  console.log(`${name}: ${checks.passed} passed, ${checks.failed} failed`)
  total.passed += checks.passed
  total.failed += checks.failed
}
console.log(`${total.passed} passed, ${total.failed} failed, ${total.skipped} skipped`)
process.exit(total.failed > 0 ? 1 : 0)
