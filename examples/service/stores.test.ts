import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { after, describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { startTestCluster } from 'balsa/testing'
import express, { type Express, type Request, type RequestHandler } from 'express'
import { MemoryStore, rateLimit, type Store } from 'express-rate-limit'
import session, { type SessionData } from 'express-session'
import passport from 'passport'
import { RateLimitStore } from './rate-limit.ts'
import { SessionStore } from './sessions.ts'

// Nothing expires in real time during these tests.
const HOUR_MS = 3_600_000
const SEEDS = [1, 2, 3]

const cluster = await startTestCluster({ nodes: 1 })
const client = cluster.client({ timeoutMs: 60_000 })
after(() => cluster.stop())

const namespaceOf = (t: TestContext) => client.namespace(`${t.name}/`)
const leaseIds = async () => (await client.leases()).map(({ id }) => id).sort()

function picker(seed: number) {
  return <Item>(...items: Item[]) => items[((seed = (seed * 48_271) % 0x7fffffff) >> 4) % items.length]!
}

async function serve(t: TestContext, app: Express): Promise<string> {
  const server = app.set('env', 'test').listen(0, '127.0.0.1')
  server.keepAliveTimeout = 0
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const call = (request: Request, method: 'save' | 'regenerate' | 'destroy' | 'reload') =>
  promisify(request.session[method].bind(request.session))()
const logIn = (user: Express.User, keepSessionInfo: boolean) => (request: Request) =>
  promisify<void>((done) => request.logIn(user, { session: true, keepSessionInfo }, done))()
const logOut = (keepSessionInfo: boolean) => (request: Request) =>
  promisify<void>((done) => request.logOut({ keepSessionInfo }, done))()

const ACTIONS = {
  look: () => {},
  add: ({ session }: Request) => Object.assign(session, { cart: cartOf(session) + 1 }),
  logIn: logIn('ada', false),
  logInAndKeep: logIn('ada', true),
  logInAsObject: logIn({ id: 7 }, true),
  logOut: logOut(false),
  logOutAndKeep: logOut(true),
  switchUser: ({ session }: Request) => (session.passport = { user: 'grace' }),
  remember: ({ session }: Request) => (session.cookie.maxAge = 720 * HOUR_MS),
  forget: ({ session }: Request) => (session.cookie.expires = null),
  expire: ({ session }: Request) => (session.cookie.maxAge = -HOUR_MS),
  restrict: ({ session }: Request) => (session.cookie.sameSite = 'strict'),
  save(request: Request) {
    ACTIONS.add(request)
    return call(request, 'save')
  },
  reload: (request: Request) => call(request, 'reload'),
  destroy: (request: Request) => call(request, 'destroy'),
  async rotate(request: Request) {
    const kept = { ...request.session }
    await call(request, 'regenerate')
    Object.assign(request.session, kept)
    await call(request, 'save')
  },
}
type Action = keyof typeof ACTIONS

const cartOf = (data: object) => (data as { cart?: number }).cart ?? 0
const hoursOf = (ms: number | null | undefined) => (ms ? Math.round(ms / HOUR_MS) : 1)
const summaryOf = (data: SessionData) =>
  JSON.stringify([data.passport, cartOf(data), hoursOf(data.cookie.originalMaxAge), data.cookie.sameSite])

async function sessionsIn(store: session.Store) {
  return Object.entries((await promisify(store.all!.bind(store))()) as Record<string, SessionData>)
}

/** Returns a function that makes a browser's request. `meanwhile` runs after its session has been loaded. */
async function site(t: TestContext, store: session.Store, options?: Partial<session.SessionOptions>) {
  const authenticator = new passport.Passport()
  authenticator.serializeUser((user, done) => done(null, user))
  authenticator.deserializeUser((user: Express.User, done) => done(null, user))
  let lastId = 0
  let interruption: (() => Promise<unknown>) | undefined
  const defaults = { secret: 'test', resave: false, saveUninitialized: false, genid: () => `${++lastId}` }
  const app = express().use(session({ store, ...defaults, ...options }))
  app.use(authenticator.initialize(), authenticator.session() as RequestHandler)
  app.get('/:action', async (request, response) => {
    const before = summaryOf(request.session)
    await interruption?.()
    await ACTIONS[request.params.action as Action](request)
    response.send(before)
  })
  const url = await serve(t, app)
  const cookies = new Map<string, string>()
  return async (browser: string, action: Action, meanwhile?: () => Promise<unknown>) => {
    interruption = meanwhile
    const response = await fetch(`${url}/${action}`, { headers: { cookie: cookies.get(browser) ?? '' } })
    const cookie = response.headers.getSetCookie()[0]?.split(';')[0]
    if (cookie) cookies.set(browser, cookie)
    const text = await response.text()
    return response.ok ? text : response.status
  }
}

describe('the session store', () => {
  const options = [
    {},
    { rolling: true, cookie: { maxAge: 2 * HOUR_MS } },
    { resave: true, saveUninitialized: true },
  ]
  for (const [i, seed] of SEEDS.entries())
    it(`behaves like express-session's own, with seed ${seed}`, async (t) => {
      const pick = picker(seed)
      const leasesBefore = await leaseIds()
      const [ours, theirs] = [new SessionStore(namespaceOf(t), HOUR_MS), new session.MemoryStore()]
      const [actual, expected] = [await site(t, ours, options[i]), await site(t, theirs, options[i])]
      const contents = async (store: session.Store) =>
        (await sessionsIn(store)).map(([id, data]) => id + summaryOf(data)).sort()
      for (let step = 0; step < 80; step++) {
        const [browser, action] = [pick('a', 'b', 'c'), pick(...(Object.keys(ACTIONS) as Action[]))]
        const message = `step ${step}: ${action}`
        assert.equal(await actual(browser, action), await expected(browser, action), message)
        if (step % 10 === 9) {
          const name = pick<string | number>('ada', 'grace', 7)
          await ours.logOutEverywhere(name)
          for (const [id, { passport: { user } = {} }] of await sessionsIn(theirs))
            if ((typeof user === 'object' ? user.id : user) === name) theirs.destroy(id)
        }
        assert.deepEqual(await contents(ours), await contents(theirs), message)
      }
      const lifetimes = (await sessionsIn(theirs)).map(([, { cookie }]) => hoursOf(cookie.originalMaxAge))
      const leases = (await client.leases()).filter(({ id }) => !leasesBefore.includes(id))
      assert.deepEqual(leases.map(({ ttlMs }) => hoursOf(ttlMs)).sort(), lifetimes.sort())
      assert.equal(await promisify(ours.length.bind(ours))(), lifetimes.length)
      await promisify(ours.clear.bind(ours))()
      assert.equal(await namespaceOf(t).count({ prefix: '' }), 0)
      assert.deepEqual(await leaseIds(), leasesBefore)
    })

  it('lets no running request bring an ended session back', async (t) => {
    const store = new SessionStore(namespaceOf(t), HOUR_MS)
    const visit = await site(t, store)
    for (const action of ['look', 'add', 'remember', 'save', 'rotate', 'logInAndKeep'] as const) {
      await visit('a', 'logIn')
      const response = await visit('a', action, () => store.logOutEverywhere('ada'))
      assert.equal(response === 500, action === 'rotate' || action === 'logInAndKeep', action)
      assert.equal(await namespaceOf(t).count({ prefix: '' }), 0, action)
    }
  })

  it('accepts a login whose previous session has just ended', async (t) => {
    const store = new SessionStore(namespaceOf(t), HOUR_MS)
    const visit = await site(t, store)
    await visit('a', 'add')
    await visit('a', 'logInAndKeep', promisify(store.clear.bind(store)))
    assert.match(String(await visit('a', 'look')), /"ada"},1,/)
    await visit('a', 'logIn', () => store.logOutEverywhere('ada'))
    assert.match(String(await visit('a', 'look')), /"ada"},0,/)
  })

  it('ends a session while requests are changing its lifetime', async (t) => {
    const store = new SessionStore(namespaceOf(t), HOUR_MS)
    const set = promisify(store.set.bind(store))
    const leasesBefore = await leaseIds()
    for (let round = 0; round < 10; round++) {
      const data = { user: 'ada', cookie: new session.Cookie() }
      await set('1', data)
      const saves = [1, 1, 2, 3].map((hours) =>
        set('1', { ...data, cookie: Object.assign(new session.Cookie(), { maxAge: hours * HOUR_MS }) }),
      )
      if (round % 2) await Promise.race(saves)
      await Promise.all([...saves, store.logOutEverywhere('ada')])
      assert.equal(await namespaceOf(t).count({ prefix: '' }), 0)
    }
    assert.deepEqual(await leaseIds(), leasesBefore)
  })

  it('stores parallel saves with one write each', async (t) => {
    const namespace = namespaceOf(t)
    const store = new SessionStore(namespace, HOUR_MS)
    const set = promisify(store.set.bind(store))
    const data = { user: 'ada', cookie: new session.Cookie() }
    await set('1', data)
    const writes = t.mock.method(namespace, 'transaction')
    await Promise.all(Array.from({ length: 30 }, (_, cart) => set('1', Object.assign({ cart }, data))))
    assert.equal(writes.mock.callCount(), 30)
  })

  it('keeps a save although another request has changed the lifetime meanwhile', async (t) => {
    const namespace = namespaceOf(t)
    const store = new SessionStore(namespace, HOUR_MS)
    const set = promisify(store.set.bind(store))
    const data = { user: 'ada', cookie: new session.Cookie() }
    await set('1', data)
    t.mock.method(namespace, 'leases').mock.mockImplementationOnce(async (options) => {
      await set('1', { ...data, cookie: Object.assign(new session.Cookie(), { maxAge: 2 * HOUR_MS }) })
      return client.leases(options)
    })
    await set('1', Object.assign({ cart: 1 }, data))
    assert.equal((await namespace.get('id/1'))?.json<{ cart: number }>().cart, 1)
  })

  it('adds no revision for a request that changes nothing', async (t) => {
    const visit = await site(t, new SessionStore(namespaceOf(t), HOUR_MS), options[1])
    await visit('a', 'logIn')
    const { revision } = await client.read(['any'])
    await visit('a', 'look')
    assert.equal((await client.read(['any'])).revision, revision)
  })

  it('keeps no lease for a session that is refused', async (t) => {
    const leasesBefore = await leaseIds()
    const store = new SessionStore(namespaceOf(t), HOUR_MS)
    const tooLarge = { cookie: new session.Cookie(), cart: 'x'.repeat(20_000_000) }
    await assert.rejects(promisify(store.set.bind(store))('1', tooLarge))
    assert.deepEqual(await leaseIds(), leasesBefore)
  })

  it('takes over a session of version 0.6.0, which has an outdated expiry and no index entry', async (t) => {
    const { id: leaseId } = await client.lease({ ttlMs: HOUR_MS, autoRenew: false })
    const cookie = { originalMaxAge: HOUR_MS, expires: new Date(0), httpOnly: true, path: '/' }
    await namespaceOf(t).put('id/1', { json: { cookie, passport: { user: 'ada' }, leaseId } }, { leaseId })
    const store = new SessionStore(namespaceOf(t), HOUR_MS)
    const data = (await promisify(store.load.bind(store))('1'))!
    assert.ok(data.cookie.maxAge! > 0)
    await promisify(store.touch.bind(store))('1', data)
    await store.logOutEverywhere('ada')
    assert.equal(await namespaceOf(t).count({ prefix: '' }), 0)
  })
})

describe('the rate limit store', () => {
  async function limited(t: TestContext, stores: Store[]) {
    const limiters = stores.map((store, i) =>
      rateLimit({ store, windowMs: HOUR_MS, limit: 4 - i, keyGenerator: ({ path }) => path.slice(1) }),
    )
    const app = express().use(...limiters, (_request, response) => void response.end())
    const url = await serve(t, app)
    return async (
      action: 'request' | 'get' | 'decrement' | 'resetKey' | 'resetAll',
      key: string,
      i: number,
    ) => {
      if (action === 'get') return (await limiters[i]!.getKey(key))?.totalHits ?? 0
      if (action !== 'request') return stores[i]![action]!(key)
      const response = await fetch(`${url}/${key}`)
      const headers = [...response.headers].filter(([name]) => /^(x-ratelimit|retry-after)/.test(name))
      return [response.status, headers, await response.text()]
    }
  }

  for (const seed of SEEDS)
    it(`behaves like express-rate-limit's own, with seed ${seed}`, async (t) => {
      // Our windows start at multiples of their length, and theirs with the first request.
      let now = Math.floor(Date.now() / HOUR_MS) * HOUR_MS
      t.mock.method(Date, 'now', () => now)
      const logged = t.mock.method(console, 'error')
      const pick = picker(seed)
      const ours = ['1/', '2/'].map((name) => new RateLimitStore(namespaceOf(t).namespace(name)))
      const actual = await limited(t, ours)
      const expected = await limited(t, [new MemoryStore(), new MemoryStore()])
      for (let step = 0; step < 120; step++) {
        if (step % 40 === 39) now += HOUR_MS
        const other = pick(...(['get', 'get', 'decrement', 'decrement', 'resetKey', 'resetAll'] as const))
        const args = [pick('request', 'request', other), pick('ada', 'grace'), pick(0, 1)] as const
        assert.deepEqual(await actual(...args), await expected(...args), `step ${step}: ${args.join(' ')}`)
      }
      assert.equal(logged.mock.callCount(), 0)
    })
})
