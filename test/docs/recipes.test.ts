import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { NestFactory } from '@nestjs/core'
import { SchedulerRegistry } from '@nestjs/schedule'
import { transform } from 'esbuild'
import type { BalsaClient } from '../../src/index.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { type Recipes, writeRecipes } from '../support/recipes.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { jobsUnder } from '../support/jobs-under.ts'

describe('docs/recipes.md and docs/leases-and-locks.md', () => {
  let dir: string
  let cluster: LiveCluster
  let client: BalsaClient
  let written: string[]
  const run: string[] = []

  before(async () => {
    dir = temporaryDirectory()
    written = await writeRecipes(dir)
    cluster = await LiveCluster.start(join(dir, 'data'), 1, 'recipes')
    client = cluster.client
  })

  after(async () => {
    await cluster[Symbol.asyncDispose]()
  })

  async function recipe<Heading extends keyof Recipes>(heading: Heading): Promise<Recipes[Heading]> {
    run.push(heading)
    return (await import(pathToFileURL(join(dir, `${heading}.ts`)).href)) as Recipes[Heading]
  }

  it('reloads the configuration', async () => {
    const { followConfig } = await recipe('Live configuration')
    await client.put('config/colour', 'blue')
    const seen: object[] = []
    const config = await followConfig(client, (settings) => seen.push(Object.fromEntries(settings)))
    await client.put('config/colour', 'green')
    await until('the new settings', () => seen.length === 2)
    assert.deepEqual(seen, [{ 'config/colour': 'blue' }, { 'config/colour': 'green' }])
    config.close()
  })

  it('lists a server until it stops, even after its lease was lost', async () => {
    const { register, serversOf } = await recipe('Service discovery')
    const servers = await serversOf(client, 'web')
    const stop = new AbortController()
    const registered = register(client, 'web', '10.0.0.7:80', stop.signal)
    const addresses = () => Array.from(servers.values(), (entry) => entry.text())
    await until('the server', () => servers.size === 1)
    const [lost] = servers.values()
    await client.revokeLease(lost!.lease!)
    await until('a new lease', () => servers.size === 1 && !servers.has(lost!.keyText))
    assert.deepEqual(addresses(), ['10.0.0.7:80'])
    stop.abort()
    await registered
    await until('the end of the server', () => servers.size === 0)
    servers.close()
  })

  it('runs each job once, with two workers', async () => {
    const { work } = await recipe('Job queue')
    const done: string[] = []
    const busy = new Set<string>()
    const stop = new AbortController()
    const worker = (name: string) =>
      work(
        client,
        async (job) => {
          busy.add(name)
          // The first one waits here until the other has a job, too.
          await until('the other worker', () => busy.size === 2)
          done.push(job)
        },
        stop.signal,
      )
    const workers = [worker('a'), worker('b')]
    for (let i = 0; i < 6; i++) await client.put(`jobs/todo/${i}`, `${i}`)
    await until('the end of all jobs', async () => (await client.count({ prefix: 'jobs/' })) === 0)
    stop.abort()
    await Promise.all(workers)
    assert.deepEqual(done.sort(), ['0', '1', '2', '3', '4', '5'])
  })

  it('reassigns the job of a dead worker', async () => {
    const { work } = await recipe('Job queue')
    await client.put('jobs/todo/hard', 'hard')
    const stop = new AbortController()
    const dying = work(client, () => Promise.reject(new Error('dead')), stop.signal)
    await assert.rejects(dying, /dead/)
    await work(client, () => Promise.resolve(stop.abort()), stop.signal)
    assert.equal(await client.count({ prefix: 'jobs/' }), 0)
  })

  it('has one leader at a time', async () => {
    const { runScheduler, leaderAddress } = await recipe('Leader election')
    const leaders: (string | undefined)[] = []
    const run = (address: string) => {
      const stop = new AbortController()
      const schedule = async () => {
        leaders.push(await leaderAddress(client))
        stop.abort()
      }
      return runScheduler(client, address, schedule, stop.signal)
    }
    await Promise.all(['a', 'b'].map(run))
    assert.deepEqual(leaders.sort(), ['a', 'b'])
    assert.equal(await leaderAddress(client), undefined)
  })

  it('runs each tick of node-cron on one of three replicas', async () => {
    const { scheduleOnce } = await recipe('node-cron')
    let runs = 0
    const tasks = [1, 2, 3].map(() => scheduleOnce(client, 'tick', '* * * * * *', () => void runs++))
    await until('two ticks', () => runs >= 2)
    for (const task of tasks) await task.destroy()
    const keys = async () =>
      (await client.keyTexts({ prefix: 'cron/tick/' }).toArray()).filter((key) => !key.endsWith('.balsa-job'))
    await until('the last release', async () => (await keys()).every((key) => key.endsWith('/done')))
    assert.equal((await keys()).length, runs)
    for (const key of await keys()) assert.match(key, /:\d\d\.000Z\/done$/)
  })

  it('runs a NestJS job on one of two applications, and records it during a shutdown', async (t) => {
    run.push('NestJS')
    const tsconfigRaw = { compilerOptions: { experimentalDecorators: true } }
    const { code } = await transform(await readFile(join(dir, 'NestJS.ts')), { loader: 'ts', tsconfigRaw })
    await writeFile(join(dir, 'nest.js'), code)
    type Class = new () => unknown
    const { AppModule, Reports } = (await import(pathToFileURL(join(dir, 'nest.js')).href)) as {
      AppModule: Class
      Reports: Class
    }
    let finish!: () => void
    const sent = new Promise<void>((resolve) => (finish = resolve))
    const send = t.mock.method(Reports.prototype as { send(): Promise<void> }, 'send', () => sent)
    const { env } = process
    t.after(() => (process.env = env))
    process.env = { ...env, BALSA_ENDPOINTS: cluster.addresses.join() }
    const apps = await Promise.all(
      [1, 2].map(() => NestFactory.createApplicationContext(AppModule, { logger: false })),
    )
    t.after(() => Promise.all(apps.map((app) => app.close())))
    const now = Date.now()
    t.mock.method(Date, 'now', () => now)
    for (const app of apps) void app.get(SchedulerRegistry).getCronJob('report').fireOnTick()
    await until('the start of the job', () => send.mock.callCount() > 0)
    const closed = Promise.all(apps.map((app) => app.close()))
    const states = async () => (await jobsUnder(client, 'cron/report/')).map(({ state }) => state)
    assert.deepEqual(await states(), ['running'])
    finish()
    await closed
    assert.deepEqual(await states(), ['done'])
    assert.equal(send.mock.callCount(), 1)
  })

  it('never oversells seats or stock', async () => {
    const { takeSeat, takeStock } = await recipe('Seats and stock')
    const seated: boolean[] = []
    for (const user of ['ada', 'ada', 'joan', 'grace', 'ada'])
      seated.push(await takeSeat(client, 'talk', user, 2))
    assert.deepEqual(seated, [true, true, true, false, true])
    await client.putMany({ 'stock/pen': '10', 'stock/ink': '1' })
    const orders = await Promise.all([1, 2].map(() => takeStock(client, { pen: 3, ink: 1 })))
    assert.deepEqual([orders.sort(), (await client.get('stock/pen'))?.text()], [[false, true], '7'])
  })

  it('lets only one caller be first', async () => {
    const { isFirst } = await recipe('Deduplication')
    const answers = await Promise.all([1, 2, 3].map(() => isFirst(client, 'mail')))
    assert.deepEqual(answers.sort(), [false, false, true])
  })

  it('writes only what has changed', async () => {
    const { putIfChanged } = await recipe('Skip unchanged writes')
    const answers: boolean[] = []
    for (const value of ['a', 'a', 'b']) answers.push(await putIfChanged(client, 'state', value))
    assert.deepEqual(answers, [true, false, true])
  })

  it('rejects a write from a process that was paused', async () => {
    const { ReportStore, report } = await recipe('Fencing tokens')
    const store = new ReportStore()
    const pause = new EventTarget()
    let paused = false
    const late = report(client, store, async () => {
      paused = true
      await once(pause, 'over')
      return 'old'
    })
    await until('the report', () => paused)
    // Simulate the lock expiring.
    await client.deleteRange({ prefix: 'locks/report/' })
    await report(client, store, () => Promise.resolve('new'))
    pause.dispatchEvent(new Event('over'))
    await assert.rejects(late, /^Error: lock \d+ is stale/)
    assert.equal(store.text, 'new')
  })

  it('has no untested recipe', () => {
    assert.deepEqual(written, [...new Set(run)])
  })
})
