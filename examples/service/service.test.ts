import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { after, describe, it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual, promisify } from 'node:util'
import { startTestCluster } from 'balsa/testing'
import session from 'express-session'
import { type Service, type ServiceOptions, startService } from './service.ts'
import { SessionStore } from './sessions.ts'

const cluster = await startTestCluster({ nodes: 3 })

/** Returns a new client, namespaced to the test. */
const storeOf = (t: TestContext) =>
  cluster.client({ timeoutMs: 30_000, failFast: true }).namespace(`${t.name}/`)

function start(t: TestContext, options?: Partial<ServiceOptions>, store = storeOf(t)): Promise<Service> {
  const defaults = { port: 0, jobsPerMinute: 100, secret: 'test', schedules: [], onError: () => {} }
  return startService(store, { ...defaults, handler: async (input) => input, ...options })
}

async function put({ url }: Service, path: string): Promise<number> {
  const response = await fetch(`${url}/users/${path}`, { method: 'PUT' })
  await response.text()
  return response.status
}

async function get({ url }: Service, path: string): Promise<unknown> {
  return (await fetch(`${url}/users/${path}`)).json()
}

/** Logs in, and returns a function that makes requests with that session. */
async function logIn({ url }: Service, user: string) {
  const { headers } = await fetch(`${url}/shop/login/${user}`, { method: 'POST' })
  const cookie = headers.getSetCookie()[0]!.split(';')[0]!
  return async (service: Service, request: string, key = '') => {
    const [method, path] = request.split(' ')
    const response = await fetch(`${service.url}/shop${path}`, {
      method: method!,
      headers: { cookie, 'idempotency-key': key },
    })
    const text = await response.text()
    return {
      status: response.status,
      body: (text && JSON.parse(text)) as { id: string; orders: { id: string }[]; next?: string },
    }
  }
}

async function eventually(read: () => Promise<unknown>, expected: unknown): Promise<void> {
  const timeout = AbortSignal.timeout(60_000)
  let actual: unknown
  while (!isDeepStrictEqual((actual = await read()), expected) && !timeout.aborted) await sleep(20)
  assert.deepEqual(actual, expected)
}

describe('the example service', () => {
  after(() => cluster.stop())

  it('starts with the command in its README', async () => {
    const args = ['--import', './scripts/lib/preload.mjs', 'examples/service/main.ts']
    const child = spawn(process.execPath, args, {
      cwd: fileURLToPath(new URL('../..', import.meta.url)),
      env: { ...process.env, PORT: '0', BALSA_ENDPOINTS: cluster.endpoints.join() },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const exited = once(child, 'exit')
    let output = ''
    for await (const chunk of child.stdout) if ((output += String(chunk)).includes('listening on')) break
    child.kill('SIGKILL')
    await exited
    assert.match(output, /listening on http:/)
  })

  it('finishes every job while leaders are killed', async (t) => {
    await using one = await start(t)
    await using other = await start(t)
    for (const round of ['a', 'b', 'c']) {
      const ids = Array.from({ length: 10 }, (_, i) => `${round}${i}`)
      const leader = await cluster.leader()
      const requests = ids.map((id) => put(one, `ada/jobs/${id}?id=${id}`))
      await Promise.race(requests)
      await leader.kill()
      assert.deepEqual(new Set(await Promise.all(requests)), new Set([202]))
      for (const id of ids)
        await eventually(() => get(other, `ada/jobs/${id}`), { state: 'done', result: { id } })
      await leader.restart()
    }
  })

  it('reassigns a job when its claim is lost, and ignores the late result', async (t) => {
    const job = new EventEmitter()
    const started = once(job, 'started')
    const slow = await start(t, {
      async handler(_, signal) {
        job.emit('started')
        await once(signal, 'abort')
        return 'late'
      },
    })
    await put(slow, 'ada/jobs/1')
    await started
    await using other = await start(t, { handler: async () => 'taken over' })
    await storeOf(t).delete('jobs/claims/ada/1')
    const expected = { state: 'done', result: 'taken over' }
    await eventually(() => get(other, 'ada/jobs/1'), expected).finally(() => slow[Symbol.asyncDispose]())
    assert.deepEqual(await get(other, 'ada/jobs/1'), expected)
  })

  it('finishes thousands of jobs on two instances, although some are deleted from outside', async (t) => {
    const jobs = storeOf(t).namespace('jobs/')
    const ids = Array.from({ length: 2000 }, (_, i) => `ada/${i}`)
    await jobs.putMany(ids.map((id) => [`todo/${id}`, { json: id }]))
    await jobs.deleteRange({ prefix: 'todo/ada/19' })
    const ran = new Set<unknown>()
    const handler = async (id: unknown) => void ran.add(id)
    await using _one = await start(t, { handler })
    await using _other = await start(t, { handler })
    await jobs.deleteRange({ prefix: 'claims/' })
    await eventually(() => jobs.count({ prefix: 'todo/' }), 0)
    assert.deepEqual(ran, new Set(ids.filter((id) => !id.startsWith('ada/19'))))
  })

  it('records why a job failed', async (t) => {
    await using service = await start(t, { handler: () => Promise.reject(new Error('no paper')) })
    await put(service, 'ada/jobs/1')
    await eventually(() => get(service, 'ada/jobs/1'), { state: 'failed', error: 'Error' })
  })

  it('shares the rate limit across instances', async (t) => {
    let now = Date.now()
    t.mock.method(Date, 'now', () => now)
    await using one = await start(t, { jobsPerMinute: 3 })
    await using other = await start(t, { jobsPerMinute: 3 })
    const requests = [one, other, one, other, one].map((instance, i) => put(instance, `ada/jobs/${i}`))
    assert.deepEqual((await Promise.all(requests)).sort(), [202, 202, 202, 429, 429])
    assert.equal(await put(one, 'grace/jobs/1'), 202)
    now += 60_000
    assert.equal(await put(one, 'ada/jobs/next'), 202)
  })

  it('schedules one job per period, regardless of the number of instances', async (t) => {
    const store = storeOf(t)
    const { revision } = await store.read(['jobs/'])
    const schedules = [{ name: 'tick', everyMs: 100, input: null }]
    for (const instance of [await start(t, { schedules }), await start(t, { schedules })])
      t.after(() => instance[Symbol.asyncDispose]())
    const added: string[] = []
    for await (const { type, keyText } of store.watch(
      { prefix: 'jobs/todo/' },
      { fromRevision: revision + 1 },
    )) {
      if (type !== 'put') continue
      added.push(keyText)
      if (added.length === 2) await (await cluster.leader()).restart()
      if (added.length === 10) break
    }
    assert.equal(new Set(added).size, 10)
  })

  it('sells its stock exactly once through a killed leader, and lists the orders page by page', async (t) => {
    await storeOf(t).put('shop/stock/pen', '50')
    await using one = await start(t)
    await using other = await start(t)
    const ada = await logIn(one, 'ada')
    const order = (service: Service) =>
      Array.from({ length: 60 }, (_, i) => ada(service, 'POST /orders/pen', `${i}`))
    const leader = await cluster.leader()
    const requests = order(one)
    await Promise.race(requests)
    await leader.kill()
    const responses = await Promise.all(requests)
    assert.deepEqual(await Promise.all(order(other)), responses)
    const placed = responses.filter(({ status }) => status !== 409).map(({ body }) => body.id)
    assert.equal(placed.length, 50)
    await leader.restart()

    const listed: string[] = []
    for (let after: string | undefined = ''; after !== undefined;) {
      const { body } = await ada(other, `GET /orders?after=${after}`)
      listed.push(...body.orders.map(({ id }) => id))
      after = body.next
    }
    assert.deepEqual(listed, placed.sort().reverse())
    assert.deepEqual((await (await logIn(one, 'ad'))(one, 'GET /orders')).body, { orders: [] })
  })

  it('logs a user out everywhere, and leaves nothing behind', async (t) => {
    await using one = await start(t)
    await using other = await start(t)
    const [phone, laptop, grace] = [
      await logIn(one, 'ada'),
      await logIn(other, 'ada'),
      await logIn(one, 'grace'),
    ]
    assert.equal((await phone(other, 'GET /orders')).status, 200)
    await laptop(one, 'POST /logout-everywhere')
    const statuses = [phone, laptop, grace].map(async (session) => (await session(one, 'GET /orders')).status)
    assert.deepEqual(await Promise.all(statuses), [401, 401, 200])
    assert.equal(await storeOf(t).count({ prefix: 'shop/sessions/' }), 2)
  })

  it('keeps a session and its index entry alive together, and never brings one back', async (t) => {
    const store = new SessionStore(storeOf(t), 2000)
    const data = { user: 'ada', cookie: new session.Cookie() }
    const save = () => promisify(store.set.bind(store))('1', data)
    await save()
    for (let i = 0; i < 15; i++) await sleep(200).then(() => promisify(store.touch.bind(store))('1', data))
    assert.equal(await storeOf(t).count({ prefix: '' }), 2)
    await store.logOutEverywhere('ada')
    await save()
    assert.equal(await storeOf(t).count({ prefix: '' }), 0)
  })

  it('serves flags while the whole cluster is down, and recovers afterward', async (t) => {
    await using service = await start(t, {}, storeOf(t))
    const ada = await logIn(service, 'ada')
    assert.deepEqual(await get(service, 'ada/flags/charts'), { enabled: false })
    await storeOf(t).put('flags/charts', '100')
    await eventually(() => get(service, 'ada/flags/charts'), { enabled: true })

    await Promise.all(cluster.nodes.map((node) => node.kill()))
    t.mock.method(console, 'error', () => {})
    const startedAt = performance.now()
    assert.equal(await put(service, 'ada/jobs/1'), 503)
    assert.equal((await ada(service, 'GET /orders')).status, 503)
    assert.ok(performance.now() - startedAt < 10_000, 'far less than the timeout')
    assert.deepEqual(await get(service, 'ada/flags/charts'), { enabled: true })

    await Promise.all(cluster.nodes.map((node) => node.restart()))
    await eventually(() => put(service, 'ada/jobs/1'), 202)
    await eventually(() => get(service, 'ada/jobs/1'), { state: 'done', result: {} })
    assert.equal((await ada(service, 'GET /orders')).status, 200)
  })
})
