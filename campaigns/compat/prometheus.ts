import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parse } from 'yaml'
import { METRICS } from '../../src/server/metrics.ts'
import { TestCluster } from '../../test/support/cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { programOf, ServerProcess } from './servers.ts'
import type { Checks, Suite } from './suite.ts'

const MONITORING = join(import.meta.dirname, '../../deploy/monitoring')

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

async function scrapeCluster(program: string, checks: Checks): Promise<void> {
  await using cluster = await TestCluster.start({ nodes: 3 })
  const client = cluster.client()
  const dir = temporaryDirectory()
  const address = `127.0.0.1:${(await reservePorts(1))[0]}`
  const config = read('prometheus.yaml')
    .replaceAll('15s', '1s')
    .replace(/(n\d):7001/g, (_, id: string) => cluster.node(id).clientAddress)
  writeFileSync(join(dir, 'prometheus.yaml'), config)
  writeFileSync(join(dir, 'alerts.yaml'), read('alerts.yaml'))
  const flags = [
    '--config.file=prometheus.yaml',
    '--storage.tsdb.path=data',
    `--web.listen-address=${address}`,
  ]
  using server = new ServerProcess(program, flags, dir)
  const isReady = () =>
    fetch(`http://${address}/-/ready`).then(
      ({ ok }) => ok,
      () => false,
    )
  await until('Prometheus', isReady, { evidence: () => `\n${server.log}` })

  const query = async (expr: string): Promise<Sample[]> => {
    const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(expr)}`)
    if (!response.ok) throw new Error(await response.text())
    const { data } = (await response.json()) as { data: { result: Sample[] } }
    return data.result.filter(({ value }) => value[1] !== 'NaN')
  }
  const untilTrue = (expr: string) => until(expr, async () => (await query(expr)).length > 0)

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
