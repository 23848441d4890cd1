import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { after, describe, it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { startTestCluster } from 'balsa/testing'
import { type Service, type ServiceOptions, startService } from './service.ts'

const cluster = await startTestCluster({ nodes: 3 })

/** Returns a new client, namespaced to the test. */
const storeOf = (t: TestContext, timeoutMs = 30_000) => cluster.client({ timeoutMs }).namespace(`${t.name}/`)

function start(t: TestContext, options?: Partial<ServiceOptions>, store = storeOf(t)): Promise<Service> {
  const defaults = { port: 0, jobsPerMinute: 100, schedules: [], onError: () => {} }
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

async function eventually(read: () => Promise<unknown>, expected: unknown): Promise<void> {
  const timeout = AbortSignal.timeout(60_000)
  let actual: unknown
  while (!isDeepStrictEqual((actual = await read()), expected) && !timeout.aborted) await sleep(20)
  assert.deepEqual(actual, expected)
}

describe('the example service', () => {
  after(() => cluster.stop())

  it('starts with the command in its README', async () => {
    const args = ['--import', './scripts/lib/erase-types.mjs', 'examples/service/main.ts']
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

  it('records why a job failed', async (t) => {
    await using service = await start(t, { handler: () => Promise.reject(new Error('no paper')) })
    await put(service, 'ada/jobs/1')
    await eventually(() => get(service, 'ada/jobs/1'), { state: 'failed', error: 'Error: no paper' })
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

  it('serves flags while the whole cluster is down, and recovers afterward', async (t) => {
    await using service = await start(t, {}, storeOf(t, 1000))
    assert.deepEqual(await get(service, 'ada/flags/charts'), { enabled: false })
    await storeOf(t).put('flags/charts', '100')
    await eventually(() => get(service, 'ada/flags/charts'), { enabled: true })

    await Promise.all(cluster.nodes.map((node) => node.kill()))
    assert.equal(await put(service, 'ada/jobs/1'), 503)
    assert.deepEqual(await get(service, 'ada/flags/charts'), { enabled: true })

    await Promise.all(cluster.nodes.map((node) => node.restart()))
    await eventually(() => put(service, 'ada/jobs/1'), 202)
    await eventually(() => get(service, 'ada/jobs/1'), { state: 'done', result: {} })
  })
})
