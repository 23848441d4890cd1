import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient } from 'balsa-client'
import { startService } from './service.ts'

const {
  BALSA_ENDPOINTS = '127.0.0.1:7001',
  PORT = '3000',
  SESSION_SECRET = 'for trying it out',
} = process.env

await using client = new BalsaClient({ endpoints: BALSA_ENDPOINTS.split(','), failFast: true })
client.on('leader', ({ id }) => console.log(`${id} is the leader`))
client.on('disconnect', (reason) => console.log(`disconnected: ${reason.message}`))

await using service = await startService(client.namespace('reports/'), {
  port: Number(PORT),
  jobsPerMinute: 10,
  secret: SESSION_SECRET,
  schedules: [{ name: 'summary', everyMs: 60_000, input: { topic: 'the last minute' } }],
  onError: console.error,
  // Your work goes here.
  async handler(input, signal) {
    console.log('writing a report on', input)
    await sleep(1000, undefined, { signal })
    return { writtenBy: process.pid }
  },
})
console.log(`listening on ${service.url}`)
await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')])
