import { Command } from 'commander'
import { minio, seaweedfs } from './archive/suites.ts'
import { etcd3, etcd3AtFollower } from './etcd3.ts'
import { etcdctl } from './etcdctl.ts'
import { etcdTests } from './etcd-tests.ts'
import { gateway } from './gateway.ts'
import { kubernetes } from './kubernetes.ts'
import { patroni } from './patroni.ts'
import { etcdAlerts, prometheus } from './prometheus.ts'
import { proxies } from './proxies.ts'
import { etcd3gw, tooz } from './python.ts'
import { Checks, MissingDependencyError, type Suite } from './suite.ts'

const SUITES: readonly Suite[] = [
  ...[gateway, etcd3, etcd3AtFollower, etcd3gw, tooz, patroni],
  ...proxies,
  prometheus,
  etcdAlerts,
  minio,
  seaweedfs,
  ...[etcdctl, etcdTests, kubernetes],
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
    `\nThey need:\n${SUITES.map(({ name, needs }) => `  ${name.padEnd(11)} ${needs}`).join('\n')}`,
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
