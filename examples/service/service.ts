import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient } from 'balsa-client'
import { isEnabled } from './flags.ts'
import { type Handler, JobQueue } from './queue.ts'
import { isAllowed } from './rate-limit.ts'
import { runSchedule, type Schedule } from './scheduler.ts'

export interface ServiceOptions {
  readonly port: number
  readonly handler: Handler
  readonly schedules: readonly Schedule[]
  readonly jobsPerMinute: number
  readonly onError: (error: unknown) => void
}

export interface Service extends AsyncDisposable {
  readonly url: string
}

const ROUTE = /^\/users\/([\w-]+)\/(jobs|flags)\/([\w-]+)(?:\?(.*))?$/
const RETRY_MS = 1000

/**
 * Starts one instance of the service: an HTTP server, a worker, and the schedules. Waits for the cluster if it is not
 * up yet.
 */
export async function startService(client: BalsaClient, options: ServiceOptions): Promise<Service> {
  const { port, handler, schedules, jobsPerMinute, onError } = options
  const queue = new JobQueue(client.namespace('jobs/'))
  const counters = client.namespace('requests/')
  const flags = await client.namespace('flags/').mirror({ prefix: '' }, { wait: true })
  flags.on('error', onError)

  async function handleRequest({
    method,
    url = '',
  }: IncomingMessage): Promise<[status: number, body: unknown]> {
    const [, user = '', resource, name = '', query] = ROUTE.exec(url) ?? []
    switch (`${method} ${resource}`) {
      case 'GET flags':
        return [200, { enabled: isEnabled(flags, name, user) }]
      case 'PUT jobs':
        if (!(await isAllowed(counters, user, jobsPerMinute)))
          return [429, { error: 'too many jobs: try again in a minute' }]
        await queue.add(`${user}/${name}`, Object.fromEntries(new URLSearchParams(query)))
        return [202, { id: name }]
      case 'GET jobs': {
        const status = await queue.status(`${user}/${name}`)
        return status ? [200, status] : [404, { error: 'no such job' }]
      }
      default:
        return [404, { error: 'no such route' }]
    }
  }

  const server = createServer((request, response) => {
    void handleRequest(request)
      .catch((error: unknown) => {
        onError(error)
        return [503, { error: 'the store is unavailable: retry the request' }] as const
      })
      .then(([status, body]) =>
        response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body)),
      )
  })
  await once(server.listen(port, '127.0.0.1'), 'listening')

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
