import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type ClientHttp2Session, connect } from 'node:http2'
import { afterEach, describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { Priority, Scheduler } from '../../src/common/scheduler.ts'
import { exchangeMethod } from '../../src/wire/services.ts'
import { Acceptor, closeAll, closeLater } from './support.ts'

class RecordingScheduler extends Scheduler {
  lastPriority: Priority | undefined

  override run(...args: Parameters<Scheduler['run']>): void {
    this.lastPriority = args[0]
    super.run(...args)
  }
}

function ping(session: ClientHttp2Session): Promise<unknown> {
  return new Promise((resolve) => session.ping(resolve))
}

/** Opens streams together on an established connection, and returns the priorities of the next two reads. */
async function prioritiesAfter(streams: number): Promise<(Priority | undefined)[]> {
  const scheduler = new RecordingScheduler(systemClock())
  const acceptor = await Acceptor.start({ scheduler })
  const session = connect(`http://${acceptor.address}`).on('error', () => {})
  closeLater(() => session.destroy())
  await once(session, 'remoteSettings')
  for (let i = 0; i < 3; i++) await ping(session)
  const headers = { ':method': 'POST', ':path': exchangeMethod.path, 'content-type': 'application/grpc' }
  for (let i = 0; i < streams; i++) session.request(headers).on('error', () => {})
  for (let i = 0; i < streams; i++) await acceptor.accepted()
  await ping(session)
  const first = scheduler.lastPriority
  await ping(session)
  return [first, scheduler.lastPriority]
}

afterEach(closeAll)

describe('a connection that opens streams together', () => {
  it('keeps its priority with two, such as a watch and a lease', async () => {
    assert.deepEqual(await prioritiesAfter(2), [Priority.Input, Priority.Input])
  })

  it('yields to other connections with more, until it sends something else', async () => {
    assert.deepEqual(await prioritiesAfter(5), [Priority.Background, Priority.Input])
  })
})
