import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { afterEach, before, describe, it, type TestContext } from 'node:test'
import tls, { type ConnectionOptions, type SecureVersion, type TlsOptions } from 'node:tls'
import { Authority as Issuer } from '../../../src/cli/certs/authority.ts'
import { dialTls } from '../../../src/client/access/credentials.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { TlsAcceptor } from '../../../src/rpc/tls/acceptor.ts'
import { Credentials } from '../../../src/rpc/tls/credentials.ts'
import { privateKeyIn } from '../../../src/common/pem.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type Pair, writeFiles } from '../../support/tls/authority.ts'
import { closeAll, closeLater, dial, testServer } from '../support.ts'

const HYBRID = 'X25519MLKEM768'
const WITHOUT_SECRECY = ['AES128-GCM-SHA256', 'AES256-GCM-SHA384', 'AES128-SHA']

let ca: string
/** Only an RSA certificate allows a key exchange without forward secrecy. */
let pair: Pair

before(async () => {
  const caKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey
  const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey
  const expiry = new Date(Date.now() + 86_400_000)
  ca = await Issuer.createSelfSigned(caKey, expiry)
  const issuer = await Issuer.of(ca, caKey)
  const cert = await issuer.issue({ kind: 'node', name: 'n1', hosts: ['127.0.0.1'] }, key, expiry)
  pair = { cert, key: key.export({ type: 'pkcs8', format: 'pem' }).toString() }
})
afterEach(() => closeAll())

/** Starts a listener of Balsa's, and resolves to its port. */
async function listen(): Promise<number> {
  const files = await writeFiles(temporaryDirectory(), 'server', pair, ca)
  const logger = { info() {}, warn() {} }
  const credentials = await Credentials.load({ flags: '--tls', ...files }, { clock: systemClock(), logger })
  closeLater(() => credentials.close())
  const server = testServer({ tls: new TlsAcceptor(credentials, 'none') })
  closeLater(() => server.destroy())
  return server.listen('127.0.0.1', 0)
}

async function accepts(port: number, options: ConnectionOptions): Promise<boolean> {
  const socket = tls.connect({ host: '127.0.0.1', port, ca, minVersion: 'TLSv1', ...options })
  const isAccepted = await once(socket, 'secureConnect').then(Boolean, () => false)
  socket.destroy()
  return isAccepted
}

/** Lets Balsa's client dial a server with these options, and resolves to `connected` or to the client's error. */
async function dialed(options: TlsOptions): Promise<string> {
  let isConnected = false
  const server = tls.createServer(
    { ...pair, minVersion: 'TLSv1', ALPNProtocols: ['h2'], ...options },
    (socket) => {
      isConnected = true
      socket.on('error', () => {}).end()
    },
  )
  closeLater(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { ear } = dial(`127.0.0.1:${(server.address() as AddressInfo).port}`, { tls: dialTls({ ca }) })
  await ear.until(() => ear.ends.length > 0)
  return isConnected ? 'connected' : JSON.stringify(ear.ends[0])
}

/** What Node's flags do. */
function setDefaults(
  t: TestContext,
  values: { DEFAULT_MIN_VERSION?: SecureVersion; DEFAULT_CIPHERS?: string },
) {
  const { DEFAULT_MIN_VERSION, DEFAULT_CIPHERS } = tls
  Object.assign(tls, values)
  t.after(() => void Object.assign(tls, { DEFAULT_MIN_VERSION, DEFAULT_CIPHERS }))
}

/** Asks another process, because a rejection would disturb OpenSSL in this one. */
function hasHybrid(): boolean {
  return (
    spawnSync(process.execPath, ['-e', `tls.createSecureContext({ ecdhCurve: '${HYBRID}' })`]).status === 0
  )
}

describe('the key exchange', () => {
  for (const ecdhCurve of ['X25519', 'P-256', 'P-384', ...(hasHybrid() ? [HYBRID] : [])])
    it(`is ${ecdhCurve} if the other side has only that`, async () => {
      assert.equal(await accepts(await listen(), { ecdhCurve }), true)
      assert.equal(await dialed({ ecdhCurve }), 'connected')
    })
})

describe('the lowest version of TLS', () => {
  it('is 1.2, even if Node allows less', async (t) => {
    setDefaults(t, { DEFAULT_MIN_VERSION: 'TLSv1', DEFAULT_CIPHERS: 'DEFAULT:@SECLEVEL=0' })
    const port = await listen()
    assert.equal(await accepts(port, { maxVersion: 'TLSv1.2' }), true)
    assert.equal(await accepts(port, { maxVersion: 'TLSv1.1' }), false)
    assert.equal(await dialed({ maxVersion: 'TLSv1.2' }), 'connected')
    assert.match(await dialed({ maxVersion: 'TLSv1.1' }), /no version of TLS in common/)
  })

  it('is 1.3 with --tls-min-v1.3', async (t) => {
    setDefaults(t, { DEFAULT_MIN_VERSION: 'TLSv1.3' })
    const port = await listen()
    assert.equal(await accepts(port, {}), true)
    assert.equal(await accepts(port, { maxVersion: 'TLSv1.2' }), false)
    assert.equal(await dialed({}), 'connected')
    assert.match(await dialed({ maxVersion: 'TLSv1.2' }), /no version of TLS in common/)
  })
})

describe('a cipher without forward secrecy', () => {
  const only = (ciphers: string) => ({ ciphers, maxVersion: 'TLSv1.2' }) as const

  it('is refused by a listener, but still works with another server', async () => {
    const port = await listen()
    assert.equal(await accepts(port, only('ECDHE-RSA-AES128-GCM-SHA256')), true)
    for (const cipher of WITHOUT_SECRECY) assert.equal(await accepts(port, only(cipher)), false, cipher)
    assert.equal(await dialed(only(WITHOUT_SECRECY[0]!)), 'connected')
  })

  it('is accepted if --tls-cipher-list names it', async (t) => {
    const list = `ECDHE-RSA-AES128-GCM-SHA256:${WITHOUT_SECRECY[0]}`
    setDefaults(t, { DEFAULT_CIPHERS: list })
    process.execArgv.push(`--tls-cipher-list=${list}`)
    t.after(() => void process.execArgv.pop())
    const port = await listen()
    assert.equal(await accepts(port, only(WITHOUT_SECRECY[0]!)), true)
    assert.equal(await accepts(port, only(WITHOUT_SECRECY[1]!)), false)
  })
})

describe('a private key', () => {
  it('is read however it was pasted', () => {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    const expected = privateKey.export({ type: 'pkcs8', format: 'pem' })
    for (const type of ['pkcs8', 'sec1'] as const) {
      const pem = privateKey.export({ type, format: 'pem' }).toString()
      for (const lineBreak of ['\n    ', '\r\n\t', ' \n', '\n\n', '\r', ' ', ''])
        assert.equal(privateKeyIn(`key: |\n  ${pem.replaceAll('\n', lineBreak)}${pair.cert}`), expected)
    }
  })

  it('is refused with the reason if it has a password, is cut off or is missing', () => {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    for (const type of ['pkcs8', 'sec1'] as const) {
      const pem = privateKey.export({ type, format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' })
      assert.throws(() => privateKeyIn(pem.toString()), /has a password/)
    }
    assert.throws(() => privateKeyIn(pair.key.slice(0, 200)), /no -----END PRIVATE KEY----- line/)
    assert.throws(() => privateKeyIn(pair.cert), /no -----BEGIN PRIVATE KEY----- line/)
  })
})
