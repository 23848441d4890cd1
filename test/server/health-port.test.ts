import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { describe, it } from 'node:test'
import { openHealthPort } from '../../src/server/health-port.ts'
import { until } from '../support/until.ts'

describe('the health port', () => {
  it('serves probes however many connections other clients leave open, and keeps the one in use', async (t) => {
    const sources = {
      health: { live: () => [], ready: () => [] },
      metrics: async () => 'up 1\n',
      onError: assert.ifError,
    }
    const port = await openHealthPort('127.0.0.1:0', sources, { warn() {} })
    t.after(() => port.close())
    const open = () => connect(Number(port.address.split(':')[1]), '127.0.0.1').on('error', () => {})
    const scrape = async (socket: Socket): Promise<void> => {
      socket.write('GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n')
      assert.match(String(await once(socket, 'data')), /^HTTP\/1.1 200/)
    }
    const scraper = open()
    const abandoned: Socket[] = []
    for (let i = 0; i < 150; i++) {
      abandoned.push(open())
      await scrape(abandoned[i]!)
      if (i % 50 === 0) await scrape(scraper)
    }
    await scrape(scraper)
    await until('the oldest to be closed', () => abandoned.filter(({ closed }) => closed).length === 51)
  })
})
