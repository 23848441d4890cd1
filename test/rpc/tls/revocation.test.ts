import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { dialTls } from '../../../src/client/access/credentials.ts'
import type { IncomingStream } from '../../../src/rpc/message-stream.ts'
import { TlsAcceptor } from '../../../src/rpc/tls/acceptor.ts'
import { Credentials } from '../../../src/rpc/tls/credentials.ts'
import { RevocationList } from '../../../src/rpc/tls/revocation-list.ts'
import type { DialTls } from '../../../src/rpc/tls/dialer.ts'
import { exchangeMethod } from '../../../src/wire/services.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { needs, program } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { Authority, writeFiles, type Pair } from '../../support/tls/authority.ts'
import { until } from '../../support/until.ts'
import { closeAll, closeLater, dial, testServer } from '../support.ts'

/** Responds with the client's name, and leaves the stream open. */
function greet(stream: IncomingStream): void {
  stream.listen({ message() {}, ended() {}, closed() {} })
  stream.send(Buffer.from(`${stream.peerName}`))
}

describe('a certificate revocation list', () => {
  const logged: string[] = []
  const log = (...given: unknown[]): void => void logged.push(String(given.at(-1)))
  const clock = new ManualClock()
  let folder: string
  let authority: Authority
  let server: Pair
  let ann: Pair
  let bob: Pair

  before(async () => {
    folder = temporaryDirectory()
    authority = await Authority.create()
    server = await authority.issue('server')
    ann = await authority.issue('ann')
    bob = await authority.issue('bob')
  })
  after(async () => {
    closeAll()
  })

  /** The credentials of a port with a list, and the path of the list. */
  async function load(name: string, list: string, shown = server, ca = authority.ca) {
    const crl = join(folder, `${name}.crl`)
    await writeFile(crl, list)
    const files = { flags: '--tls', crl, ...(await writeFiles(folder, name, shown, ca)) }
    const credentials = await Credentials.load(files, { clock, logger: { info: log, warn: log } })
    closeLater(() => credentials.close())
    return { credentials, crl }
  }

  async function serve(credentials: Credentials): Promise<string> {
    const listening = testServer({ tls: new TlsAcceptor(credentials, 'required') })
    listening.addStreamHandlers(new Map([[exchangeMethod.path, greet]]))
    closeLater(() => listening.destroy())
    return `127.0.0.1:${await listening.listen('127.0.0.1', 0)}`
  }

  /** Opens a stream. Resolves to its listener once it gets a response or is refused. */
  async function greeted(address: string, tls: DialTls) {
    const { ear } = dial(address, { tls })
    await ear.until(() => ear.messages.length + ear.ends.length > 0)
    return ear
  }

  async function answerTo(address: string, pair: Pair): Promise<string> {
    const { messages, ends } = await greeted(address, dialTls({ ca: authority.ca, ...pair }))
    const [end] = ends
    return typeof end === 'object' ? end.details : messages.join()
  }

  /** Triggers file checks until a change is picked up. */
  async function check(): Promise<void> {
    const { timerCount } = clock
    for (let i = 0; i < 2; i++) {
      clock.pass(1000)
      await until('the end of the check', () => clock.timerCount >= timerCount)
    }
  }

  it('rejects listed clients, and closes their connections when a new list is loaded', async () => {
    const { credentials, crl } = await load('server', await authority.list([bob]))
    const address = await serve(credentials)
    assert.match(await answerTo(address, bob), /rejected: it was revoked \(CERT_REVOKED\)$/)
    const [one, other] = [ann, await authority.issue('carol')].map((pair) =>
      dialTls({ ca: authority.ca, ...pair }),
    )
    const [closed, open] = [await greeted(address, one!), await greeted(address, other!)]
    await writeFile(crl, await authority.list([bob, ann]))
    await check()
    await closed.until(() => closed.ends.length > 0)
    assert.deepEqual([open.messages, open.ends], [['carol'], []])
    assert.match(await answerTo(address, ann), /it was revoked/)
    assert.ok(logged.includes('closed a connection: its certificate was revoked'))
  })

  it('keeps a node from dialing a listed server, and closes existing connections to it', async () => {
    const plain = await load('dialled', await authority.list([]), bob)
    const address = await serve(plain.credentials)
    const { credentials, crl } = await load('dialling', await authority.list([]), ann)
    const ear = await greeted(address, credentials)
    assert.deepEqual(ear.messages, ['ann'])
    await writeFile(crl, await authority.list([bob]))
    await check()
    await ear.until(() => ear.ends.length > 0)
    const [end] = (await greeted(address, credentials)).ends
    assert.match(
      typeof end === 'object' ? end.details : '',
      /server certificate was rejected: it was revoked/,
    )
  })

  it('rejects everyone with a reason once it has expired, and warns beforehand', async () => {
    const { credentials } = await load('late', await authority.list([], -0.01))
    assert.match(await answerTo(await serve(credentials), ann), /the revocation list has expired/)
    assert.match(
      credentials.warning!,
      /^the revocation list in --tls-crl, without which all .* rejected, expired on/,
    )
    // A list that is reissued daily always has only hours left, which is no reason to warn.
    assert.equal((await load('daily', await authority.list([], 0.9))).credentials.warning, undefined)
    const soon = await load('soon', await authority.list([], 0.005))
    assert.match(
      soon.credentials.warning!,
      /^the revocation list in --tls-crl, .* expires on .*, in 0 days: renew it$/,
    )
  })

  it('is required for each trusted CA', async () => {
    const other = await Authority.create()
    const both = authority.ca + other.ca
    const [own, foreign] = [await authority.list([bob]), await other.list([])]
    await assert.rejects(load('one', own, server, both), {
      name: 'ConfigurationError',
      message:
        /^--tls-crl .*one\.crl has no revocation list for the authority CN=Balsa authority .*, which is in --tls-ca/,
    })
    const { credentials } = await load('both', own + foreign, server, both)
    const address = await serve(credentials)
    assert.equal(await answerTo(address, await other.issue('eve')), 'eve')
    assert.match(await answerTo(address, bob), /it was revoked/)
    await assert.rejects(
      load('none', 'nonsense'),
      /is not a revocation list in PEM format: it has no -----BEGIN/,
    )
  })

  it('is interpreted as OpenSSL interprets it', async () => {
    const pairs = await Promise.all(Array.from({ length: 8 }, (_, i) => authority.issue(`c${i}`)))
    const [revoked, good] = [pairs.slice(0, 6), pairs.slice(6)]
    const [list] = RevocationList.parseAll(await authority.list(revoked, 10))
    const isIn = ({ cert }: Pair): boolean => list!.has(new X509Certificate(cert))
    assert.ok(revoked.every(isIn) && !good.some(isIn))
    assert.ok(Math.abs(list!.expiresAt - Date.now() - 10 * 24 * 3_600_000) < 60_000)
    // Another CA may have issued the same serial number.
    const [foreign] = RevocationList.parseAll(await (await Authority.create()).list(revoked))
    assert.equal(foreign!.has(new X509Certificate(revoked[0]!.cert)), false)
    const bytes = list!.pem.replaceAll(/-----.*?-----|\s/g, '')
    for (let length = 0; length < bytes.length; length += 4)
      assert.throws(() => new RevocationList(bytes.slice(0, length)), `a list of ${length} characters`)
  })

  it('matches serial numbers of any sign and length', needs(program('openssl')), async () => {
    const cwd = temporaryDirectory()
    const openssl = (words: string) =>
      execFileSync('openssl', words.split(' '), { cwd, encoding: 'utf8', stdio: 'pipe' })
    openssl('genpkey -algorithm ed25519 -out key')
    // 128 and -128 differ only by a leading zero byte.
    const serials = ['0', '1', '128', '-128', '-300', `0x${'ff'.repeat(19)}`]
    const certificates = serials.map((serial) =>
      openssl(`req -x509 -key key -subj /CN=ca -set_serial ${serial}`),
    )
    await writeFile(join(cwd, 'config'), '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=default\n')
    for (const revoked of certificates) {
      await writeFile(join(cwd, 'index'), '')
      await writeFile(join(cwd, 'cert'), revoked)
      const ca = 'ca -config config -keyfile key -cert cert'
      openssl(`${ca} -revoke cert`)
      const list = new RevocationList(openssl(`${ca} -gencrl -crldays 1`))
      assert.deepEqual(
        certificates.filter((each) => list.has(new X509Certificate(each))),
        [revoked],
      )
    }
  })
})
