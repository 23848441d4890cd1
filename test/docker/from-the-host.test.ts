import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import { balsa, balsaOk } from '../cli/support/balsa.ts'
import { launchBrowser, BROWSER, openConsole } from '../support/browser.ts'
import { needs } from '../support/needs.ts'
import { until } from '../support/until.ts'
import { ComposeCluster } from './support/compose.ts'

const ROOT = join(import.meta.dirname, '../..')
const PORTS = { N1_PORT: '17501', N2_PORT: '17502', N3_PORT: '17503' }
const DNS_ERROR = /resolve|ENOTFOUND|EAI_AGAIN/
const WAIT = { timeoutMs: 60_000 }

interface Service {
  readonly environment?: Readonly<Record<string, string>>
  readonly ports: readonly { readonly host_ip: string; readonly published: string }[]
}

describe('the console addresses are the published ports', () => {
  const variants = readdirSync(join(ROOT, 'docker')).filter((name) => name.endsWith('.yaml'))
  for (const variant of ['docker-compose.yaml', ...variants.map((name) => `docker/${name}`)])
    it(`in ${variant}`, () => {
      const base = variant.endsWith('.5.yaml') ? 'docker/compose.5.yaml' : 'docker-compose.yaml'
      const files = [...new Set([base, variant])].map((file) => `--file=${file}`)
      const args = ['compose', ...files, '--profile=*', 'config', '--format=json']
      for (const env of [process.env, { ...process.env, ...PORTS }]) {
        const json = execFileSync('docker', args, { cwd: ROOT, env, encoding: 'utf8' })
        const { services } = JSON.parse(json) as { services: Record<string, Service> }
        const nodes = Object.entries(services).filter(([, { environment }]) => environment?.BALSA_ID)
        const published = nodes.map(([id, { ports }]) => `${id}=${ports[0]!.host_ip}:${ports[0]!.published}`)
        assert.ok(nodes.length >= 3)
        for (const [, { environment }] of nodes)
          assert.equal(environment!.BALSA_CONSOLE_ADDRESSES, published.join(', '))
      }
    })
})

describe('three containers on changed ports, from the host', () => {
  let cluster: ComposeCluster
  before(async () => {
    cluster = await ComposeCluster.up({ env: PORTS, basePort: Number(PORTS.N1_PORT) })
  })
  after(() => cluster.down())
  afterEach(async () => {
    const paused = (await cluster.compose('ps', '--status=paused', '--services')).match(/\S+/g)
    if (paused) await cluster.compose('unpause', ...paused)
    await cluster.compose('start')
    for (const id of cluster.ids) await becomes(id, 'healthy')
    await cluster.converged()
  })

  const at = (id: string): string => cluster.endpoints[cluster.ids.indexOf(id)]!
  const health = (id: string, field: string): Promise<string> =>
    cluster.docker('inspect', `--format={{json .State.Health.${field}}}`, `balsa-${id}-1`)
  const becomes = (id: string, wanted: string) =>
    until(`${id} to be ${wanted}`, async () => JSON.parse(await health(id, 'Status')) === wanted, WAIT)
  const status = async (endpoints = cluster.endpoints): Promise<string> => {
    const { text, errors } = await balsa('status', '--endpoints', endpoints.join())
    assert.doesNotMatch(text + errors, DNS_ERROR)
    return text + errors
  }

  it('log the URLs of their consoles', async () => {
    for (const id of cluster.ids)
      assert.ok((await cluster.compose('logs', id)).includes(`"http://${at(id)}/console"`))
  })

  it('are all serving, according to `status` through any one port', async () => {
    for (const endpoint of cluster.endpoints) {
      const text = await status([endpoint])
      for (const id of cluster.ids) assert.match(text, new RegExp(`${id} .* serving`))
      assert.doesNotMatch(text, /restart|replace/)
    }
  })

  for (const fault of ['kill', 'pause']) {
    it(`keep serving after \`${fault}\` of the leader, and \`status\` blames only that node`, async () => {
      const lost = await cluster.leader()
      await cluster.compose(fault, lost)
      await cluster.leader(lost)
      await balsaOk('put', fault, 'survived', '--endpoints', cluster.endpoints.join())
      const others = cluster.ids.filter((id) => id !== lost)
      for (const endpoints of [cluster.endpoints, [at(others[0]!)]]) {
        const text = await status(endpoints)
        assert.match(text, new RegExp(`${lost} .* unreachable`))
        assert.match(text, /is the leader in term \d+; 2 of 3/)
      }
      for (const id of others) await becomes(id, 'healthy')
    })

    it(`have a console whose links work after \`${fault}\``, needs(BROWSER), async () => {
      await using browser = await launchBrowser()
      await using tab = await openConsole(browser, at('n1'), 'cluster', { expectedErrors: /net::ERR_/ })
      await tab.page.getByText('3 of 3 nodes reachable').waitFor()
      assert.doesNotMatch(await tab.page.getByRole('main').innerText(), /n\d:7001/)
      await cluster.compose(fault, 'n1')
      for (const id of ['n2', 'n3']) {
        const link = await tab.page.getByRole('link', { name: id }).getAttribute('href')
        await using page = await browser.newPage()
        await page.goto(link!)
        await page.getByText(`${at(id)} · serving this page`).waitFor()
        await page.getByText(/is the leader in term \d+; 2 of 3/).waitFor()
        assert.doesNotMatch(await page.getByRole('main').innerText(), DNS_ERROR)
      }
    })
  }

  it('say that there is no leader without a majority, in `status` and in the health check', async () => {
    await cluster.kill('n1')
    await cluster.compose('pause', 'n2')
    await becomes('n3', 'unhealthy')
    assert.match(await health('n3', 'Log'), /no leader is known/)
    assert.match(await status(), /There is no leader; 1 of 3/)
  })
})
