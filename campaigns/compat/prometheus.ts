import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parse } from 'yaml'
import { METRICS } from '../../src/telemetry/metrics.ts'
import { injectionObstacle } from '../../test/cluster/support/injection.ts'
import { byJson } from '../../test/api/etcd/support/etcd-client.ts'
import { TestCluster } from '../../test/support/cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { programOf, ServerProcess } from './servers.ts'
import { type Checks, ETCD_TIMING, MissingDependencyError, type Suite } from './suite.ts'

const MONITORING = join(import.meta.dirname, '../../deploy/monitoring')

/** alerts.yaml and dashboard.json of etcd's contrib/mixin, as rendered by monitoring-mixins/website (assets/etcd). */
const ETCD_MIXIN = join(
  process.env['BALSA_SHARED'] ?? join(import.meta.dirname, '../../../shared'),
  'data/etcd-mixin',
)

const read = (name: string): string => readFileSync(join(MONITORING, name), 'utf8')

interface Dashboard {
  readonly panels: readonly { title: string; targets?: readonly { expr: string; legendFormat?: string }[] }[]
}

interface Sample {
  readonly metric: Readonly<Record<string, string>>
  readonly value: readonly [time: number, value: string]
}

/** Tests the files in deploy/monitoring with promtool and with a Prometheus that scrapes three nodes. */
export const prometheus: Suite = {
  name: 'prometheus',
  needs: 'prometheus and promtool, or micromamba to install them',
  async run(checks) {
    const program = await programOf('prometheus', '--version')
    const promtool = join(dirname(program), 'promtool')
    for (const command of ['check config prometheus.yaml', 'test rules alerts.test.yaml'])
      await checks.check(`promtool ${command}`, () => run(promtool, command.split(' '), { cwd: MONITORING }))
    await checks.check('each alert has a test, and names metrics that exist', () => {
      const { groups } = parse(read('alerts.yaml')) as {
        groups: { rules: { alert: string; expr: string }[] }[]
      }
      for (const { alert, expr } of groups.flatMap(({ rules }) => rules)) {
        assert.ok(read('alerts.test.yaml').includes(`alertname: ${alert}\n`), alert)
        for (const [used] of expr.matchAll(/balsa_\w+/g))
          assert.ok(
            METRICS.some(({ name }) => name === used.replace(/_bucket$/, '')),
            used,
          )
      }
    })
    await scrapeCluster(program, checks)
  },
}

interface Prometheus extends Disposable {
  readonly query: (expr: string) => Promise<Sample[]>
  readonly untilTrue: (expr: string) => Promise<unknown>
}

/** @param alerts the contents of alerts.yaml, which `config` names */
async function startPrometheus(program: string, config: string, alerts: string): Promise<Prometheus> {
  const dir = temporaryDirectory()
  const address = `127.0.0.1:${(await reservePorts(1))[0]}`
  writeFileSync(join(dir, 'prometheus.yaml'), config)
  writeFileSync(join(dir, 'alerts.yaml'), alerts)
  const flags = [
    '--config.file=prometheus.yaml',
    '--storage.tsdb.path=data',
    `--web.listen-address=${address}`,
  ]
  const server = new ServerProcess(program, flags, dir)
  const isReady = () =>
    fetch(`http://${address}/-/ready`).then(
      ({ ok }) => ok,
      () => false,
    )
  await until('Prometheus', isReady, { evidence: () => `\n${server.log}` }).catch(async (error: unknown) => {
    await server.kill()
    throw error
  })
  const query = async (expr: string): Promise<Sample[]> => {
    const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(expr)}`)
    if (!response.ok) throw new Error(await response.text())
    const { data } = (await response.json()) as { data: { result: Sample[] } }
    return data.result.filter(({ value }) => value[1] !== 'NaN')
  }
  return {
    query,
    untilTrue: (expr) => until(expr, async () => (await query(expr)).length > 0),
    [Symbol.dispose]: () => server[Symbol.dispose](),
  }
}

async function scrapeCluster(program: string, checks: Checks): Promise<void> {
  await using cluster = await TestCluster.start({ nodes: 3 })
  const client = cluster.client()
  const config = read('prometheus.yaml')
    .replaceAll('15s', '1s')
    .replace(/(n\d):7001/g, (_, id: string) => cluster.node(id).clientAddress)
  using server = await startPrometheus(program, config, read('alerts.yaml'))
  const { query, untilTrue } = server

  for (const { title, targets = [] } of (JSON.parse(read('dashboard.json')) as Dashboard).panels) {
    for (const { expr, legendFormat = '' } of targets) {
      await checks.check(`the panel "${title}" has data`, async () => {
        const { metric } = await until(expr, async () => {
          // Rates need both successful and failed requests between two scrapes.
          await client.put('key', 'value')
          await assert.rejects(client.get('key', { revision: 1e12 }))
          return (await query(expr.replaceAll('$job', 'balsa').replaceAll('$__rate_interval', '1m')))[0]
        })
        for (const [, label] of legendFormat.matchAll(/{{(\w+)}}/g)) assert.ok(label! in metric, label)
      })
    }
  }
  await checks.check('a healthy cluster raises no node or leader alerts', () =>
    untilTrue('sum(balsa_ready) == 3 and absent(ALERTS{alertname=~"BalsaHasNoLeader|BalsaNodeIsNotReady"})'),
  )
  await checks.check('losing a majority makes both alerts pending', async () => {
    await client.close()
    await Promise.all(cluster.othersThan('n1').map((node) => node.kill()))
    await untilTrue('ALERTS{alertname="BalsaHasNoLeader"}')
    await untilTrue('count(ALERTS{alertname="BalsaNodeIsNotReady"}) == 3')
  })
}

/** Runs etcd's own alert rules and dashboard queries, unchanged, against nodes with `--etcd-metrics on`. */
export const etcdAlerts: Suite = {
  name: 'etcd-alerts',
  needs: "prometheus or micromamba, strace, and etcd's mixin in ../shared/data/etcd-mixin",
  async run(checks) {
    if (!existsSync(ETCD_MIXIN))
      throw new MissingDependencyError(
        `etcd's rules are not in ${ETCD_MIXIN} (BALSA_SHARED names their place). Copy alerts.yaml, and ` +
          'dashboards/etcd.json as dashboard.json, from assets/etcd of github.com/monitoring-mixins/website',
      )
    const obstacle = injectionObstacle()
    if (obstacle !== undefined) throw new MissingDependencyError(obstacle)
    await scrapeAsEtcd(await programOf('prometheus', '--version'), checks)
  },
}

async function scrapeAsEtcd(program: string, checks: Checks): Promise<void> {
  const alerts = readFileSync(join(ETCD_MIXIN, 'alerts.yaml'), 'utf8')
  const dashboard = readFileSync(join(ETCD_MIXIN, 'dashboard.json'), 'utf8')
  const flags = { '--etcd-metrics': 'on', '--checkpoint-interval-ms': '1000' }
  await using cluster = await TestCluster.start({ nodes: 3, flags, ...ETCD_TIMING })
  const config = {
    global: { scrape_interval: '1s', evaluation_interval: '1s' },
    rule_files: ['alerts.yaml'],
    scrape_configs: [
      {
        job_name: 'etcd',
        static_configs: [{ targets: cluster.nodes.map(({ clientAddress }) => clientAddress) }],
      },
    ],
  }
  using server = await startPrometheus(program, JSON.stringify(config), alerts)
  const { query, untilTrue } = server
  const leader = await cluster.leader()
  const put = () => byJson(leader.clientAddress)('KV.Put', { key: 'aw==', value: 'dg==' })
  const whileWriting = (expr: string) =>
    until(expr, async () => {
      await put()
      return (await query(expr))[0]
    })

  await checks.check('every metric in the rules and the dashboard has series from each node', async () => {
    const names = new Set(`${alerts}${dashboard}`.match(/\b(etcd|grpc_server|process)_\w+(?={)/g))
    assert.ok(names.size > 0)
    for (const name of names) await untilTrue(`count(count by (instance) (${name})) == 3`)
  })
  for (const { title, targets = [] } of (JSON.parse(dashboard) as Dashboard).panels)
    await checks.check(`etcd's panel "${title}" has data`, async () => {
      for (const { expr } of targets)
        await whileWriting(expr.replaceAll('$cluster', 'etcd').replaceAll('$__rate_interval', '1m'))
    })
  // The other alerts depend on the speed of this machine, or extrapolate hours from seconds.
  await checks.check('a healthy cluster raises no alert about leaders, failures or space', async () => {
    const names = 'etcd(NoLeader|InsufficientMembers|HighNumberOf.*|Database.*)'
    assert.deepEqual(await query(`ALERTS{alertname=~"${names}"}`), [])
  })

  const [slow, other] = cluster.othersThan(leader.id)
  {
    using _tracer = await slowDownDisk((await cluster.statuses()).find(({ id }) => id === slow!.id)!.pid!)
    for (const name of ['etcdHighFsyncDurations', 'etcdHighCommitDurations'])
      await checks.check(`a slow disk makes ${name} pending`, () =>
        whileWriting(`ALERTS{alertname="${name}", instance="${slow!.clientAddress}"}`),
      )
  }
  await checks.check('a stopped member fails the probes of both others', async () => {
    await slow!.kill()
    await untilTrue('count(rate(etcd_network_peer_sent_failures_total[3s]) > 0.01) == 2')
    await untilTrue('ALERTS{alertname="etcdMembersDown"}')
  })
  await checks.check('a lost leader makes the leader and request alerts pending', async () => {
    await other!.kill()
    await untilTrue(`ALERTS{alertname="etcdNoLeader", instance="${leader.clientAddress}"}`)
    await Promise.all(Array.from({ length: 20 }, put))
    await untilTrue('etcd_server_proposals_failed_total >= 20')
    await untilTrue('ALERTS{alertname="etcdHighNumberOfFailedGRPCRequests", grpc_method="Put"}')
  })
}

/** Delays each sync of a running process beyond etcd's warning threshold of 500 ms. */
async function slowDownDisk(pid: number): Promise<ServerProcess> {
  const inject = ['-e', 'trace=fdatasync', '-e', 'inject=fdatasync:delay_exit=600ms']
  const tracer = new ServerProcess(
    'strace',
    ['-f', '-o', '/dev/null', ...inject, '-p', `${pid}`],
    temporaryDirectory(),
  )
  const log = await until('strace', () => tracer.log.includes('\n') && tracer.log)
  if (!log.includes('attached')) throw new MissingDependencyError(`strace cannot attach to a node: ${log}`)
  return tracer
}
