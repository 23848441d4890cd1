// The recipes with a second writer, an outside delete, thousands of keys and a short outage.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { Keyv } from 'keyv'
import { BalsaClient, BalsaError, KeyvBalsa } from '../../src/index.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { type Recipes, writeRecipes } from '../support/recipes.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

/** The applications' timeout is short, so that an outage can be short too, and still outlast it. */
const TIMEOUT_MS = 1500
const OUTAGE_MS = 2.5 * TIMEOUT_MS
const MANY = 3000

const dir = temporaryDirectory()
let settings: Record<string, string>
let node: LiveNode
let outsider: BalsaClient

before(async () => {
  await writeRecipes(dir)
  settings = { data: temporaryDirectory(), listen: `127.0.0.1:${(await reservePorts(1))[0]}` }
  node = await startLiveNode(settings)
  outsider = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
})
after(async () => {
  await outsider.close()
  await node.stop()
})

function recipe<Heading extends keyof Recipes>(heading: Heading): Promise<Recipes[Heading]> {
  return import(pathToFileURL(join(dir, `${heading}.ts`)).href)
}

function application(t: TestContext): BalsaClient {
  const client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: TIMEOUT_MS })
  t.after(() => client.close())
  return client
}

async function outage<Result>(meanwhile?: () => Promise<Result>): Promise<Result | undefined> {
  await node.stop()
  const result = meanwhile?.()
  await sleep(OUTAGE_MS)
  node = await startLiveNode(settings)
  return await result
}

const numbered = (prefix: string, count = MANY) =>
  Array.from({ length: count }, (_, i): [string, string] => [`${prefix}${i}`, `${i}`])

/** Repeats a call as an application would, which the recipe must make safe. */
async function repeating<Result>(call: () => Promise<Result>): Promise<Result> {
  for (; ; await sleep(100)) {
    try {
      return await call()
    } catch (error) {
      if (!(error instanceof BalsaError && (error.retryable || error.outcomeUnknown))) throw error
    }
  }
}

describe('under hardships, the recipe for', () => {
  it('live configuration applies each burst once', async (t) => {
    const { followConfig } = await recipe('Live configuration')
    const sizes: number[] = []
    using _ = await followConfig(application(t), (all) => sizes.push(all.size))
    await outsider.putMany(numbered('config/a'))
    await until('the first burst', () => sizes.at(-1) === MANY)
    await outsider.deleteRange({ prefix: 'config/a' })
    await until('the delete', () => sizes.at(-1) === 0)
    await outage()
    await Promise.all(['b', 'c'].map((writer) => outsider.putMany(numbered(`config/${writer}`))))
    await until('both writers', () => sizes.at(-1) === 2 * MANY)
    assert.deepEqual(sizes.toSpliced(3, sizes.length - 4), [0, MANY, 0, 2 * MANY])
    assert.ok(sizes.length <= 5)
  })

  it('service discovery lists an address while any of its workers lives', async (t) => {
    const { register, serversOf } = await recipe('Service discovery')
    await outsider.putMany(numbered('services/web/other-'))
    using servers = await serversOf(outsider, 'web')
    const listed = () => [...servers.values()].filter((entry) => entry.text() === 'web-1:80')
    const stops = [1, 2, 3].map(() => new AbortController())
    const workers = stops.map(({ signal }) => register(application(t), 'web', 'web-1:80', signal))
    await until('all workers', () => listed().length === 3)
    for (const i of [2, 0]) await (stops[i]!.abort(), workers[i])
    await until('the last worker', () => listed().length === 1)
    const { revision } = await outsider.deleteRange({ prefix: 'services/web/web-1' })
    await until('its new key', () => listed().some(({ createRevision }) => createRevision > revision))
    await outage()
    await until('the mirror', () => servers.connected && listed().length === 1)
    stops[1]!.abort()
    await workers[1]
    await until('its end', () => listed().length === 0)
  })

  it('a job queue runs every job, also one that is added again', async (t) => {
    const { work } = await recipe('Job queue')
    const ran: string[] = []
    const stop = new AbortController()
    const doJob = async (job: string) => {
      ran.push(job)
      if (job === '1') await outsider.put('jobs/todo/1', 'again')
      if (job === '10') await outsider.delete('jobs/todo/10')
      if (job === '100' && ran.indexOf(job) === ran.length - 1) await outsider.delete('jobs/claims/100')
    }
    await outsider.putMany(numbered('jobs/todo/'))
    await outsider.delete('jobs/todo/999')
    const workers = [1, 2].map(() => work(application(t), doJob, stop.signal))
    await until('some jobs', () => ran.length > 500)
    await outage()
    const isEmpty = async () => (await outsider.count({ prefix: 'jobs/' })) === 0
    await until('all jobs', isEmpty, { timeoutMs: 90_000 })
    stop.abort()
    await Promise.all(workers)
    const expected = [...numbered('').map(([job]) => job), 'again'].filter((job) => job !== '999')
    assert.deepEqual(new Set(ran), new Set(expected))
    // A job repeats only after a lost claim: the deleted one, and one of each worker in the outage.
    assert.ok(ran.length <= expected.length + 3)
  })

  it('leader election has one leader again', async (t) => {
    const { runScheduler, leaderAddress } = await recipe('Leader election')
    await outsider.putMany(numbered('elections/reports/data-'))
    const terms: AbortSignal[] = []
    const stop = new AbortController()
    const schedule = async (signal: AbortSignal) => void terms.push(signal)
    const candidates = ['a', 'b'].map((name) => runScheduler(application(t), name, schedule, stop.signal))
    await until('a leader', () => terms.length === 1)
    await outsider.delete((await outsider.leaderOf('elections/reports'))!.key)
    await until('its successor', () => terms.length === 2 && terms[0]!.aborted)
    await outage()
    await until('a leader', async () => (await leaderAddress(outsider)) !== undefined)
    assert.equal(terms.filter(({ aborted }) => !aborted).length, 1)
    stop.abort()
    await Promise.all(candidates)
  })

  it('node-cron runs a tick that falls into the outage', async (t) => {
    const { scheduleOnce } = await recipe('node-cron')
    await outsider.putMany(numbered('cron/nightly/old-'))
    const replicas = [application(t), application(t)]
    const due = new Date(Date.now() + 3000)
    const when = `${due.getUTCSeconds()} ${due.getUTCMinutes()} * * * *`
    let runs = 0
    const tasks = replicas.map((client) => scheduleOnce(client, 'nightly', when, () => void runs++))
    t.after(() => Promise.all(tasks.map((task) => task.destroy())))
    await outsider.deleteRange({ prefix: 'cron/nightly/old-1' })
    await sleep(due.getTime() - Date.now() - 1500)
    await outage()
    await until(
      'the record',
      async () => (await outsider.jobs('cron/nightly/').toArray())[0]?.state === 'done',
    )
    assert.equal(runs, 1)
  })

  it('seats and stock never oversells', async (t) => {
    const { takeSeat, takeStock } = await recipe('Seats and stock')
    const clients = [application(t), application(t)]
    const users = numbered('user-').map(([user]) => user)
    const takeAll = () =>
      Promise.all(users.map((user, i) => repeating(() => takeSeat(clients[i % 2]!, 'talk', user, 2000))))
    const seated = await takeAll()
    assert.deepEqual([seated.filter(Boolean).length, await outage(takeAll)], [2000, seated])
    await outsider.putMany({ 'stock/pen': '5', 'stock/ink': '5' })
    await outsider.delete('stock/ink')
    assert.equal(await takeStock(clients[0]!, { pen: 1, ink: 1 }), false)
    assert.equal((await outsider.get('stock/pen'))?.text(), '5')
  })

  it('deduplication has one first caller per id', async (t) => {
    const { isFirst } = await recipe('Deduplication')
    const other = application(t)
    const ask = (id: string) =>
      Promise.all([outsider, other].map((client) => repeating(() => isFirst(client, id))))
    const answers = await Promise.all(numbered('mail-').map(([id]) => ask(id)))
    assert.ok(
      answers.every(([one, two]) => !(one && two)) && answers.flat().filter(Boolean).length > MANY / 2,
    )
    await outsider.delete('seen/mail-1')
    const later = await outage(() => Promise.all(['mail-0', 'mail-1'].map(ask)))
    assert.deepEqual(
      later!.map((each) => each.filter(Boolean).length),
      [0, 1],
    )
  })

  it('unchanged writes makes one revision per change', async (t) => {
    const { putIfChanged } = await recipe('Skip unchanged writes')
    const clients = [application(t), application(t)]
    const writeAll = () =>
      Promise.all(
        clients.flatMap((client) =>
          numbered('state/').map((pair) => repeating(() => putIfChanged(client, ...pair))),
        ),
      )
    await writeAll()
    const { revision } = await outsider.delete('state/7')
    await outage(writeAll)
    const changes = await outsider.changes({ prefix: 'state/' }, { fromRevision: revision + 1 }).toArray()
    assert.deepEqual(
      changes.map(({ keyText }) => keyText),
      ['state/7'],
    )
  })

  it('Keyv keeps the entries of two caches', async (t) => {
    const [one, other] = [outsider, application(t)].map(
      (client) => new Keyv({ store: new KeyvBalsa(client), namespace: 'users' }),
    )
    await one!.setMany(numbered('').map(([key, value]) => ({ key, value })))
    await other!.set('0', 'changed')
    const stored = await outsider.keyTexts({ prefix: 'keyv/' }).toArray()
    await outsider.delete(stored.find((key) => key.endsWith(':1'))!)
    await outage()
    await until('the cache', async () => (await other!.get('0')) === 'changed')
    assert.deepEqual(await other!.getMany(['1', '2']), [undefined, '2'])
  })
})
