// How an application uses each example. The drivers must also fit the examples of the previous release.
import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient, Lock, Mirror } from '../../src/index.ts'
import { until } from '../support/until.ts'

export interface Application {
  readonly client: BalsaClient
  /** Runs the example's text. `scope` has the names that it uses without declaring them, besides `client`. */
  readonly load: <Module = Functions>(scope?: object) => Promise<Module>
  readonly effect: (...values: unknown[]) => void
  /** Work that lasts through the fault, and ends with an effect, unless it stops early and throws. */
  readonly work: (signal?: AbortSignal) => Promise<void>
  /** Blocks the event loop through the fault. */
  readonly block: () => void
  /** Without a handler, SIGTERM kills the process. */
  readonly onShutdown: (stop: () => unknown) => void
}

type Functions = Record<string, <Result>(...args: unknown[]) => Promise<Result>>
type Class = new () => unknown
type Driver = (application: Application) => Promise<unknown>

/** The keys that exist before an example starts. */
export const INITIAL_KEYS = {
  greeting: 'hello',
  from: '5',
  'config/color': 'blue',
  'jobs/todo/1': '1',
  'stock/pen': '5',
  'todo/7': 'write',
  'user/ada': 'Ada',
}

/** The default driver, for an example that runs from top to bottom. */
export function runSnippet({ client, load, work, onShutdown }: Application): Promise<unknown> {
  onShutdown(() => client.close())
  const task = (lock?: Partial<Lock>) => work(lock?.signal)
  return load({ migrate: task, writeReport: task, buildReport: work, db: { query() {} } })
}

/** A driver that calls a recipe's functions with the client, and counts their results as effects. */
function calling(...calls: [name: string, ...args: unknown[]][]): Driver {
  return async ({ client, load, effect }) => {
    const recipe = await load()
    for (const [name, ...args] of calls) effect(await recipe[name]!(client, ...args))
  }
}

/** Makes all replicas run the same period's job. */
async function freezeDate(): Promise<void> {
  const { mock } = await import('node:test')
  mock.timers.enable({ apis: ['Date'], now: Date.UTC(2027, 0, 31, 3, 10) })
}

export const DRIVERS: Readonly<Record<string, Driver>> = {
  'README.md: Run a job once'({ load, work }) {
    Object.assign(console, { log: () => work() })
    return load()
  },

  'README.md: A lock with fencing'(application) {
    Object.assign(console, { log: () => application.work() })
    return runSnippet(application)
  },

  async 'README.md: Live configuration'({ load, effect }) {
    const printed = new Promise((resolve) => (console.log = resolve))
    await load()
    effect(await printed)
  },

  // Its result depends on whether the span of the initial keys has ended, which takes 1.5 seconds.
  async 'docs/history.md: Reading just before a write'(application) {
    await sleep(2000)
    return runSnippet(application)
  },

  'docs/jobs.md: Finished or stopped'(application) {
    console.log = (line: string) => {
      application.block()
      application.effect(line)
    }
    return runSnippet(application)
  },

  // The example has its own handler.
  'docs/leases-and-locks.md: Stop a task': (application) =>
    runSnippet({ ...application, onShutdown: () => application.onShutdown(() => {}) }),

  async 'docs/leases-and-locks.md: Fencing tokens'({ client, load, work, onShutdown }) {
    const { report, ReportStore } = await load<Functions & { ReportStore: Class }>()
    onShutdown(() => client.close())
    await report!(client, new ReportStore(), work)
  },

  'docs/watches.md: Watches'({ client, load }) {
    async function* watch(range: { prefix: string }) {
      for await (const change of client.watch(range, { fromRevision: 1 })) {
        yield change
        break
      }
    }
    return load({ client: { watch } })
  },

  async 'docs/recipes.md: Live configuration'({ client, load, effect }) {
    const { followConfig } = await load()
    const seen: unknown[] = []
    await followConfig!(client, (settings: unknown) => seen.push(settings))
    await client.put('config/color', 'green')
    await until('the change', () => seen.length > 1)
    effect(seen)
  },

  async 'docs/recipes.md: Service discovery'({ client, load, effect }) {
    const { register, serversOf } = await load()
    const stop = new AbortController()
    const servers = await serversOf!<Mirror>(client, 'web')
    const registered = register!(client, 'web', 'web-1', stop.signal)
    await until('the server', () => servers.size > 0)
    effect(...servers.values().map(String))
    stop.abort()
    await registered
  },

  async 'docs/recipes.md: Job queue'({ client, load, work, onShutdown }) {
    const recipe = await load()
    const stop = new AbortController()
    onShutdown(() => stop.abort())
    const doJob = (_job: string, signal: AbortSignal) => work(signal).finally(() => stop.abort())
    if ((await client.count({ prefix: 'jobs/todo/' })) > 0) await recipe.work!(client, doJob, stop.signal)
  },

  async 'docs/recipes.md: Leader election'({ client, load, work, onShutdown }) {
    const { runScheduler } = await load()
    const stop = new AbortController()
    onShutdown(() => stop.abort())
    const schedule = (signal: AbortSignal) => work(signal).finally(() => stop.abort())
    await runScheduler!(client, 'web-1', schedule, stop.signal)
  },

  async 'docs/recipes.md: node-cron'({ client, load, work, onShutdown }) {
    await freezeDate()
    const { scheduleOnce } = await load()
    onShutdown(() => client.close())
    const job = ({ signal }: Lock) => work(signal)
    const task = await scheduleOnce!<{ execute(): Promise<unknown> }>(client, 'nightly', '0 3 * * *', job)
    await task.execute()
  },

  async 'docs/recipes.md: NestJS'({ load, work, onShutdown }) {
    await freezeDate()
    const { NestFactory } = await import('@nestjs/core')
    const { AppModule, Reports } = await load<{
      AppModule: Class
      Reports: new () => { hourly(): Promise<void> }
    }>()
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false })
    onShutdown(() => app.close())
    await Object.assign(app.get(Reports), { send: work }).hourly()
    await app.close()
  },

  'docs/recipes.md: Rate limit': calling(['isAllowed', 'ada', 1]),
  'docs/recipes.md: Expiring counter': calling(['countFailure', 'ada']),
  'docs/recipes.md: Seats and stock': calling(
    ['takeSeat', 'talk', 'ada', 1],
    ['takeSeat', 'talk', 'joan', 1],
    ['takeStock', { pen: 3 }],
  ),
  'docs/recipes.md: Deduplication': calling(['isFirst', 'mail']),
  'docs/recipes.md: Skip unchanged writes': calling(['putIfChanged', 'state', 'ready']),

  async 'examples/service/service.ts'({ client, load, work, onShutdown }) {
    const { startService } = await load()
    if ((await client.count({ prefix: 'jobs/todo/' })) === 0) return
    let stop!: () => void
    const stopped = new Promise<void>((resolve) => (stop = resolve))
    onShutdown(stop)
    const handler = (_input: unknown, signal: AbortSignal) => work(signal).finally(stop)
    const options = {
      port: 0,
      handler,
      schedules: [],
      jobsPerMinute: 1,
      secret: 'test',
      onError: console.error,
    }
    const service = await startService!<AsyncDisposable>(client, options)
    await stopped
    await service[Symbol.asyncDispose]()
  },
}
