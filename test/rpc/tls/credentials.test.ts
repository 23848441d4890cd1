import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, beforeEach, describe, it } from 'node:test'
import { Credentials } from '../../../src/rpc/tls/credentials.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { Authority, writeFiles } from '../../support/tls/authority.ts'
import { until } from '../../support/until.ts'

describe("a port's certificates", () => {
  const logged: string[] = []
  const log = (...given: unknown[]): void => void logged.push(String(given.at(-1)))
  const logger = { info: log, warn: log }
  let clock: ManualClock
  let folder: string
  let authority: Authority

  before(async () => {
    folder = temporaryDirectory()
    authority = await Authority.create()
  })
  beforeEach(() => {
    clock = new ManualClock()
    logged.length = 0
  })

  async function load(name: string, days = 365) {
    const files = await writeFiles(folder, name, await authority.issue(name, { days }), authority.ca)
    return { files, credentials: await Credentials.load({ flags: '--tls', ...files }, { clock, logger }) }
  }

  /** Triggers one check of the files. */
  async function check(): Promise<void> {
    // Each set of credentials has one timer, which it sets again after its check.
    const { timerCount } = clock
    clock.pass(1000)
    await until('the end of the check', () => clock.timerCount === timerCount)
  }

  function nameIn({ options }: Credentials): string {
    return new X509Certificate(options.cert as string).subject
  }

  it('are reloaded once all files have changed', async () => {
    const { credentials, files } = await load('old')
    let renewals = 0
    credentials.onReload = () => renewals++
    const { cert, key } = await authority.issue('new')
    await check()
    await writeFile(files.cert, cert)
    // The new certificate does not match the old key. It must not be tried until the new key is there too.
    await check()
    await writeFile(files.key, key)
    await check()
    assert.equal(nameIn(credentials), 'CN=old')
    await check()
    assert.equal(nameIn(credentials), 'CN=new')
    await check()
    assert.equal(renewals, 1)
    assert.deepEqual(logged, ['loaded the new certificate in --tls-cert'])
  })

  it('stay in use while the new files are invalid', async () => {
    const { credentials, files } = await load('good')
    const { cert, key } = await authority.issue('better')
    await writeFile(files.cert, 'nonsense')
    for (let i = 0; i < 4; i++) await check()
    assert.equal(nameIn(credentials), 'CN=good')
    assert.deepEqual(logged, ['the new files for --tls-cert are invalid; keeping the old ones'])
    await rm(files.key)
    for (let i = 0; i < 3; i++) await check()
    assert.equal(nameIn(credentials), 'CN=good')
    await Promise.all([writeFile(files.cert, cert), writeFile(files.key, key)])
    for (let i = 0; i < 3; i++) await check()
    assert.equal(nameIn(credentials), 'CN=better')
  })

  it('trigger a daily warning from two weeks before they expire', async () => {
    const { credentials } = await load('soon', 13.5)
    assert.match(credentials.warning!, /^the certificate in --tls-cert expires on .*, in 13 days: renew it$/)
    assert.match((await load('late', -2)).credentials.warning!, /expired on/)
    assert.equal((await load('fresh', 15)).credentials.warning, undefined)
    assert.equal(logged.length, 2)
    await check()
    assert.equal(logged.length, 2)
    clock.spend(24 * 3_600_000)
    await check()
    assert.equal(logged.length, 4)
  })

  it('stay in use if the new ones have expired, or are for clients only', async () => {
    const { credentials, files } = await load('valid')
    for (const pair of [
      await authority.issue('x', { days: -1 }),
      await authority.issue('x', { use: 'client' }),
    ]) {
      await Promise.all([writeFile(files.cert, pair.cert), writeFile(files.key, pair.key)])
      for (let i = 0; i < 3; i++) await check()
      assert.equal(nameIn(credentials), 'CN=valid')
    }
  })

  it('are parsed correctly however their files were concatenated and saved', async () => {
    const other = (await Authority.create()).ca
    const [first, second] = [authority.ca, other].map((ca) => new X509Certificate(ca).fingerprint256)
    const joined: (string | Buffer)[] = [
      authority.ca.trimEnd() + other,
      `\ufeff${authority.ca}${other}`.replaceAll('\n', '\r\n'),
      Buffer.from(`\ufeff${authority.ca}${other}`, 'utf16le'),
      `The old one:\n${authority.ca.replaceAll(/^/gm, '  ')}\nthe new one:${other}`,
    ]
    const { credentials, files } = await load('joined')
    for (const ca of joined) {
      await writeFile(files.ca, ca)
      for (let i = 0; i < 3; i++) await check()
      const trusted = credentials.options.ca as string[]
      assert.deepEqual(
        trusted.map((each) => new X509Certificate(each).fingerprint256),
        [first, second],
      )
    }
    await writeFile(files.ca, authority.ca + other.replace('MII', 'XXX'))
    for (let i = 0; i < 3; i++) await check()
    assert.equal(credentials.options.ca?.length, 2)
    assert.equal(logged.at(-1), 'the new files for --tls-cert are invalid; keeping the old ones')
  })

  it('are rejected at startup if invalid', async () => {
    const [one, other] = [await authority.issue('one'), await authority.issue('other')]
    const wrong: [string, Partial<Record<'cert' | 'key' | 'ca', string>>, RegExp][] = [
      ['a', { key: other.key }, /^--tls-key .*a-key\.pem does not match the certificate in --tls-cert/],
      ['b', { cert: one.key }, /^--tls-cert .* is not a certificate in PEM format/],
      ['c', { key: one.cert }, /^--tls-key .* is not a private key without a password in PEM format/],
      ['d', { ca: '' }, /^--tls-ca .* is not a certificate in PEM format/],
      ['e', await authority.issue('ann', { use: 'client' }), /^--tls-cert .* is not valid for servers/],
      [
        'f',
        { ca: authority.ca.slice(0, -30) },
        /^--tls-ca .*its block has no -----END CERTIFICATE----- line/,
      ],
    ]
    for (const [name, { ca = authority.ca, ...pair }, message] of wrong) {
      const files = await writeFiles(folder, name, { ...one, ...pair }, ca)
      const loading = Credentials.load({ flags: '--tls', ...files }, { clock, logger })
      await assert.rejects(loading, { name: 'ConfigurationError', message })
    }
    const missing = { flags: '--peer-tls', cert: join(folder, 'none'), key: 'none', ca: undefined }
    const message = /^cannot read --peer-tls-cert: ENOENT/
    await assert.rejects(Credentials.load(missing, { clock, logger }), { message })
  })
})
