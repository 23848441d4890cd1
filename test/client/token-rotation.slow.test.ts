import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { openBackup } from '../../src/client/admin/backup.ts'
import { callLogLevel } from '../../src/client/admin/log-level.ts'
import { listLimits } from '../../src/client/admin/operator-call.ts'
import { BalsaClient, type BalsaError } from '../../src/index.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'

describe('a client whose token is withdrawn', () => {
  const directory = temporaryDirectory()
  const tokenFile = join(directory, 'token')
  const options = { endpoints: [] as string[], login: { tokenFile }, timeoutMs: 30_000 }
  let provider: IdentityProvider
  let node: LiveNode
  let generation = 0

  async function balsa(line: string): Promise<void> {
    const world = fakeWorld({
      env: { BALSA_USER: 'root:a-long-password' },
      connect: (each) => Promise.resolve(new BalsaClient(each)),
    })
    const code = await world.run('--endpoints', node.clientAddress, '--timeout', '30s', ...line.split(' '))
    assert.equal(code, 0, world.stderr.text)
  }

  /** Ends the access of all earlier tokens, and returns a new one. */
  async function rotate(): Promise<string> {
    await balsa(`issuer unbind sso --claim team=t${generation++} --role root`)
    await balsa(`issuer bind sso --claim team=t${generation} --role root`)
    return provider.sign({ team: `t${generation}` })
  }

  before(async () => {
    provider = await IdentityProvider.start()
    node = await startLiveNode({ data: join(directory, 'data'), listen: '127.0.0.1:0' })
    options.endpoints.push(node.clientAddress)
    await allFeatures([node])
    await balsa('user add root a-long-password')
    await balsa('auth enable')
    await balsa(`issuer add sso --url ${provider.url} --audience ${AUDIENCE}`)
    await balsa('issuer bind sso --claim team=t0 --role root')
  })
  after(() => Promise.all([node.stop(), provider[Symbol.asyncDispose]()]))

  it('keeps its lock and its place in a queue for longer than a watch waits', async () => {
    writeFileSync(tokenFile, await rotate())
    await using client = new BalsaClient(options)
    const lock = await client.lock('lock', { ttlMs: 60_000 })
    const waiter = client.lock('lock', { ttlMs: 60_000 })
    const queue = await client.mirror({ prefix: 'lock/' })
    await until('the waiter has joined', () => queue.size === 2)
    const keys = [...queue.keys()]
    const short = await client.lock('short', { ttlMs: 5000 })
    const ended = Promise.all([once(queue, 'error'), once(short.signal, 'abort')])
    const token = await rotate()
    await ended
    assert.equal((short.signal.reason as BalsaError).code, 'PERMISSION_DENIED')
    assert.equal(lock.signal.aborted, false)

    writeFileSync(tokenFile, token)
    const lost = once(lock.signal, 'abort')
    await client.delete(lock.key)
    await lost
    assert.equal((lock.signal.reason as BalsaError).code, 'ABORTED')
    assert.ok(keys.includes((await waiter).key))
  })

  it('loses its lock if only the permission is gone, although its lease could be renewed', async () => {
    await balsa('role add jobs')
    await balsa('role grant jobs readwrite job/ --prefix')
    await balsa('issuer bind sso --claim team=jobs --role jobs')
    writeFileSync(tokenFile, await provider.sign({ team: 'jobs' }))
    await using client = new BalsaClient(options)
    const { signal } = await client.lock('job', { ttlMs: 3_600_000 })
    await balsa('role revoke jobs job/ --prefix')
    await until('the lock is lost', () => signal.aborted)
    assert.equal((signal.reason as BalsaError).code, 'PERMISSION_DENIED')
  })

  it('keeps a mirror current', async () => {
    let token = rotate()
    await using client = new BalsaClient({ ...options, login: { getToken: () => token } })
    const mirror = await client.mirror({ prefix: 'mirrored' })
    await (token = rotate())
    await balsa('put mirrored 1')
    await until('the change has arrived', () => mirror.has('mirrored'))
  })

  const calls = {
    'an operator call': () => listLimits(options),
    'a call to one node': () => callLogLevel({ level: '', node: '' }, options),
    'a backup': async () => {
      let bytes = 0
      for await (const chunk of (await openBackup(options.endpoints, options)).chunks) bytes += chunk.length
      return bytes
    },
  }
  for (const [name, call] of Object.entries(calls)) {
    it(`repeats ${name} if the file has changed since it was sent`, async () => {
      const token = await rotate()
      writeFileSync(tokenFile, await provider.sign({ exp: 1 }))
      await assert.rejects(call(), { code: 'UNAUTHENTICATED' })
      const response = call()
      writeFileSync(tokenFile, token)
      assert.ok(await response)
    })
  }
})
