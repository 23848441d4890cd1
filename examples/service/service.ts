import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { type BalsaClient, BalsaError } from 'balsa-client'
import express, { type ErrorRequestHandler } from 'express'
import { rateLimit } from 'express-rate-limit'
import { isEnabled } from './flags.ts'
import { type Handler, JobQueue } from './queue.ts'
import { RateLimitStore } from './rate-limit.ts'
import { runSchedule, type Schedule } from './scheduler.ts'
import { shopRoutes } from './shop.ts'

export interface ServiceOptions {
  readonly port: number
  readonly handler: Handler
  readonly schedules: readonly Schedule[]
  readonly jobsPerMinute: number
  /** Signs the session cookies. All instances need the same one. */
  readonly secret: string
  readonly onError: (error: unknown) => void
}

export interface Service extends AsyncDisposable {
  readonly url: string
}

const RETRY_MS = 1000

/**
 * Starts one instance of the service: an HTTP server, a worker, and the schedules. Waits for the cluster if it is not
 * up yet.
 */
export async function startService(client: BalsaClient, options: ServiceOptions): Promise<Service> {
  const { port, handler, schedules, jobsPerMinute, secret, onError } = options
  const queue = new JobQueue(client.namespace('jobs/'))
  const flags = await client.namespace('flags/').mirror({ prefix: '' }, { wait: true })
  flags.on('error', onError)

  const limit = rateLimit({
    store: new RateLimitStore(client.namespace('requests/')),
    windowMs: 60_000,
    limit: jobsPerMinute,
    keyGenerator: ({ params }) => String(params['user']),
    passOnStoreError: true,
  })
  const failClosed: ErrorRequestHandler = (error, _request, response, next) => {
    const isOutage = error instanceof BalsaError && (error.retryable || error.outcomeUnknown)
    if (!isOutage) return next(error)
    onError(error)
    if (!response.headersSent)
      response.status(503).json({ error: 'the store is unavailable: retry the request' })
  }

  const app = express()
  app.get('/users/:user/flags/:name', ({ params }, response) => {
    response.json({ enabled: isEnabled(flags, params.name, params.user) })
  })
  app
    .route('/users/:user/jobs/:id')
    .put(limit, async ({ params, query }, response) => {
      await queue.add(jobOf(params), { ...query })
      response.status(202).json({ id: params.id })
    })
    .get(async ({ params }, response) => {
      const status = await queue.status(jobOf(params))
      response.status(status ? 200 : 404).json(status ?? { error: 'no such job' })
    })
  app.use('/shop', shopRoutes(client.namespace('shop/'), secret))
  app.use(failClosed)
  const server = app.listen(port, '127.0.0.1')
  await once(server, 'listening')

  const shutdown = new AbortController()
  const { signal } = shutdown
  /** The client handles failovers automatically. A longer outage makes a task fail, and it is then restarted. */
  async function keepRunning(task: () => Promise<never>): Promise<void> {
    while (!signal.aborted) {
      await task().catch((error: unknown) => signal.aborted || onError(error))
      await sleep(RETRY_MS, undefined, { signal }).catch(() => {})
    }
  }
  const tasks = [
    keepRunning(() => queue.work(handler, signal)),
    ...schedules.map((schedule) => keepRunning(() => runSchedule(queue, schedule, signal))),
  ]

  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      shutdown.abort()
      await Promise.all([...tasks, once(server.close(), 'close')])
      flags.close()
    },
  }
}

/** A name from a URL may contain a slash, which must not reach into another user's keys. */
function jobOf({ user, id }: { user: string; id: string }): string {
  return `${encodeURIComponent(user)}/${id}`
}
