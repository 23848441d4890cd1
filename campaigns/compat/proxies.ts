import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { connect } from 'node:tls'
import { Etcd3 } from 'etcd3'
import { openBackup } from '../../src/client/admin/backup.ts'
import { BalsaClient, type Change } from '../../src/index.ts'
import { TestCluster, type Flags } from '../../test/support/cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { Authority, writeFiles } from '../../test/support/tls/authority.ts'
import { until } from '../../test/support/until.ts'
import { PROXIES, type Proxy, recipeOf } from './proxy-recipes.ts'
import { programOf, ServerProcess } from './servers.ts'
import type { Checks, Suite } from './suite.ts'

/**
 * The proxies' idle timeout for streams, in seconds. It is below their defaults, so that tests do not take minutes.
 * An idle watch sends a heartbeat every two seconds, and the first one within four seconds of an event.
 */
const IDLE_TIMEOUT_SECONDS = 6

/** How long a watch stays idle. */
const QUIET_MS = 9000

const MAX_BYTES = 1536 * 1024

/** Tests each proxy as configured in docs/proxies.md, with TLS terminated at the proxy and with TLS on both sides. */
export const proxies: readonly Suite[] = PROXIES.map((proxy) => ({
  name: proxy.name,
  needs: `${proxy.name}, or micromamba to install it`,
  async run(checks) {
    const program = await programOf(proxy.name, proxy.version)
    await Promise.all([
      testProxy(proxy, program, checks, { areSecure: false }),
      testProxy(proxy, program, checks, { areSecure: true }),
    ])
  },
}))

/** @param areSecure whether the nodes use TLS too */
async function testProxy(
  proxy: Proxy,
  program: string,
  checks: Checks,
  { areSecure }: { readonly areSecure: boolean },
): Promise<void> {
  const dir = temporaryDirectory()
  const authority = await Authority.create()
  const renew = async (who: string): Promise<Certificate> => {
    const pair = await authority.issue(who, { names: ['localhost', '127.0.0.1', 'balsa'] })
    const files = await writeFiles(dir, who, pair, authority.ca)
    // HAProxy needs both in one file.
    writeFileSync(join(dir, `${who}.pem`), pair.cert + pair.key)
    return { ...files, serial: new X509Certificate(pair.cert).serialNumber }
  }
  const [own, nodes] = [await renew('proxy'), await renew('nodes')]
  const ca = Buffer.from(authority.ca)
  const [port, nobody] = await reservePorts(2)
  // Clients must not bypass the proxy, so the nodes advertise an address where nothing listens.
  const flags: Flags = {
    '--advertise': `127.0.0.1:${nobody}`,
    ...(areSecure && { '--tls-cert': nodes.cert, '--tls-key': nodes.key }),
  }
  await using cluster = await TestCluster.start({
    ...{ nodes: areSecure ? 1 : 3, flags },
    ...(areSecure && { tls: { ca: authority.ca } }),
  })
  const addresses = cluster.nodes.map(({ clientAddress }) => clientAddress)
  const parts = recipeOf(proxy, port!, addresses, areSecure).map((code) =>
    code
      .replaceAll('/etc/ssl/balsa.crt', own.cert)
      .replaceAll('/etc/ssl/balsa.key', own.key)
      .replaceAll('/etc/ssl/balsa.pem', join(dir, 'proxy.pem'))
      .replaceAll('/etc/ssl/ca.crt', own.ca)
      .replaceAll(/\b1h\b/g, `${IDLE_TIMEOUT_SECONDS}s`),
  )
  const running = proxy.configure(dir, parts)
  using child = new ServerProcess(program, running.args, dir)
  const url = `https://localhost:${port}`
  await until(`${proxy.name} to listen`, async () => (await serialAt(port!).catch(() => '')) !== '', {
    evidence: () => child.log,
  })

  const check = (what: string, attempt: () => Promise<unknown>): Promise<boolean> =>
    checks.check(`${proxy.name}, ${areSecure ? 'TLS on both sides' : 'TLS in front'}: ${what}`, async () => {
      try {
        await attempt()
      } catch (error) {
        throw new Error(`${(error as Error).message}\n${child.log}`, { cause: error })
      }
    })
  const newClient = () => new BalsaClient({ endpoints: [url], tls: { ca: authority.ca }, timeoutMs: 10_000 })
  await using client = newClient()
  const etcd = new Etcd3({ hosts: url, credentials: { rootCertificate: ca } })

  await check('calls', async () => {
    const { revision } = await client.put('greeting', 'hello')
    assert.equal((await client.get('greeting'))?.modRevision, revision)
    assert.equal((await client.cas('greeting', { modRevision: revision }, 'hi')).succeeded, true)
    assert.equal((await client.members()).length, cluster.nodes.length)
    assert.notEqual((await client.status()).leader, null)
    const { chunks } = await openBackup([`localhost:${port}`], { tls: { ca: authority.ca } })
    for await (const chunk of chunks) assert.ok(chunk.length > 0)
  })
  await check('etcd client calls', async () => {
    await etcd.put('etcd').value('works')
    assert.equal(await etcd.get('etcd').string(), 'works')
  })
  await check('pages and the JSON gateway', async () => {
    assert.match(await fetchText(`${url}/readyz`, ca), /^200 /)
    const key = Buffer.from('etcd').toString('base64')
    assert.match(await fetchText(`${url}/v3/kv/range`, ca, JSON.stringify({ key })), /^200 .*"count":"1"/)
  })
  await check('a large value', async () => {
    const value = Buffer.alloc(MAX_BYTES, 'x')
    for (let i = 0; i < 3; i++) await client.put('large', value)
    assert.ok(value.equals((await client.get('large'))!.value))
    const less = value.subarray(0, MAX_BYTES - 1024)
    await etcd.put('large').value(less)
    assert.ok(less.equals((await etcd.get('large').buffer())!))
  })
  const watch = client.watch({ key: 'rare' })
  const changes = watch[Symbol.asyncIterator]()
  const found: string[] = []
  const watcher = await etcd.watch().key('rare').create()
  watcher.on('put', ({ value }) => found.push(value.toString()))
  const hears = async (value: string): Promise<void> => {
    const next = changes.next()
    await client.put('rare', value)
    const { value: change } = (await next) as IteratorYieldResult<Change>
    assert.equal(change.entry?.text(), value)
    await until('the etcd client to receive it', () => found.includes(value))
  }
  await check('a watch that is idle for a long time', async () => {
    await watch.begun
    await until('the watch to be connected', () => watch.connected)
    for (const end = Date.now() + QUIET_MS; Date.now() < end; await setTimeout(50)) assert.ok(watch.connected)
    await hears('first')
  })
  await check('a renewed certificate', async () => {
    const { serial } = await renew('proxy')
    await running.renew(child.pid)
    await until('the new certificate', async () => (await serialAt(port!)) === serial)
    if (areSecure) {
      const newest = (await renew('nodes')).serial
      const [, at] = addresses[0]!.split(':')
      await until("the node's new certificate", async () => (await serialAt(Number(at))) === newest)
    }
    await using another = newClient()
    await another.put('greeting', 'again')
    await hears('second')
  })
  await check('the response when no node is reachable', async () => {
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    await using another = newClient()
    await until('a response from the proxy', async () => {
      const [first] = (await another.status({ timeoutMs: 5000 })).nodes
      // HAProxy forwards TCP, so it can only close the connection.
      if (proxy.name === 'haproxy') return first!.health.startsWith('unreachable')
      return /HTTP status 50[234]/.test(first!.health)
    })
  })
  await watcher.cancel().catch(() => {})
  etcd.close()
}

interface Certificate {
  readonly cert: string
  readonly key: string
  readonly ca: string
  readonly serial: string
}

/**
 * Sends an HTTP/1.1 request, like a browser or `curl`. Resolves to the status and body. @param body omit it for a
 * read
 */
async function fetchText(url: string, ca: Buffer, body?: string): Promise<string> {
  const asking = request(url, { ca, method: body === undefined ? 'GET' : 'POST', agent: false }).end(body)
  const [answer] = (await once(asking, 'response')) as [IncomingMessage]
  return `${answer.statusCode} ${await text(answer)}`
}

/** The serial number of the certificate presented on a port. */
async function serialAt(port: number): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false, ALPNProtocols: ['h2'] })
  try {
    await once(socket, 'secureConnect')
    return socket.getPeerX509Certificate()!.serialNumber
  } finally {
    socket.destroy()
  }
}
