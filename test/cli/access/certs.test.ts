import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { connect, createServer, type TLSSocket } from 'node:tls'
import type { CertificateFiles } from '../../../src/cli/certs/certificate-directory.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { fakeWorld } from '../support/fake-context.ts'

const DAY_MS = 86_400_000

/** A per-test directory in which to run `balsa certs`. */
class Certs {
  readonly dir = join(temporaryDirectory(), 'certs')

  /** Runs a command with `--json`. Returns the certificates it lists. */
  async make(...args: string[]): Promise<(Omit<CertificateFiles, 'until'> & { until: string })[]> {
    const world = fakeWorld()
    assert.equal(await world.run('certs', ...args, '--dir', this.dir, '--json'), 0, world.stderr.text)
    return (JSON.parse(world.stdout.text) as { certificates: [] }).certificates
  }

  /** Runs a command that fails. Returns its error message. */
  async refusal(...args: string[]): Promise<string> {
    const world = fakeWorld()
    assert.equal(await world.run('certs', ...args, '--dir', this.dir), 2, world.stdout.text)
    return world.stderr.text
  }

  /** The TLS files for a node or a client. */
  pair(name: string): { ca: Buffer; cert: Buffer; key: Buffer; crl?: Buffer } {
    return { ca: this.read('ca.crt'), cert: this.read(`${name}.crt`), key: this.read(`${name}.key`) }
  }

  read(name: string): Buffer {
    return readFileSync(join(this.dir, name))
  }
}

type Pair = ReturnType<Certs['pair']>

/** Runs a mutual TLS handshake. Returns the reason for rejection, or the client's name. */
async function handshake(server: Pair, client: Pair, host = 'localhost'): Promise<string> {
  const listening = createServer({ ...server, requestCert: true, rejectUnauthorized: false })
  listening.listen(0, '127.0.0.1')
  await once(listening, 'listening')
  const { port } = listening.address() as AddressInfo
  const arriving = once(listening, 'secureConnection') as Promise<[TLSSocket]>
  const socket = connect({ ...client, port, host: '127.0.0.1', servername: host })
  try {
    await once(socket, 'secureConnect')
    const [accepted] = await arriving
    return accepted.authorized
      ? String(accepted.getPeerCertificate().subject.CN)
      : String(accepted.authorizationError)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code ?? String(error)
  } finally {
    socket.destroy()
    listening.close()
  }
}

describe('balsa certs', () => {
  it('creates certificates that TLS accepts only for their intended use', async () => {
    const certs = new Certs()
    const others = new Certs()
    await certs.make('init', '--node', 'n1=db1.example.org', '--node', 'n2', '--client', 'app')
    await others.make('init', '--client', 'app')
    const [n1, n2, app] = [certs.pair('n1'), certs.pair('n2'), certs.pair('client-app')]
    assert.equal(await handshake(n1, n2, 'n1'), 'n2')
    assert.equal(await handshake(n1, app, 'db1.example.org'), 'app')
    assert.equal(await handshake(n2, app), 'app')
    assert.equal(await handshake(n1, app), 'ERR_TLS_CERT_ALTNAME_INVALID')
    assert.equal(await handshake(app, n1), 'INVALID_PURPOSE')
    const foreign = { ...others.pair('client-app'), ca: app.ca }
    assert.match(await handshake(n2, foreign), /^(UNABLE_TO_|SELF_SIGNED)/)
  })

  it('makes keys readable only by their owner, and changes no existing file', needs('posix'), async () => {
    const certs = new Certs()
    await certs.make('init')
    const names = readdirSync(certs.dir)
    assert.deepEqual(names, [
      ...['ca.crl', 'ca.crt', 'ca.key', 'client-root.crt', 'client-root.key'],
      ...['n1', 'n2', 'n3'].flatMap((id) => [`${id}.crt`, `${id}.key`]),
    ])
    assert.equal(statSync(certs.dir).mode & 0o777, 0o700)
    for (const name of names.filter((each) => each.endsWith('.key')))
      assert.equal(statSync(join(certs.dir, name)).mode & 0o777, 0o600, name)
    const before = names.map((name) => certs.read(name))
    await certs.make('init', '--node', 'n1', '--node', 'n4')
    await certs.make('new-client', 'root')
    assert.deepEqual(
      names.map((name) => certs.read(name)),
      before,
    )
    assert.match(
      await certs.refusal('new-node', 'n4=db4'),
      /n4\.crt already exists, but is not valid for db4\. Delete it/,
    )
  })

  it('renews certificates that expire soon, with the same key and names', async () => {
    const certs = new Certs()
    await certs.make('init', '--node', 'n1')
    await certs.make('new-node', 'n2=db2,::1', '--days', '20')
    const [n1, n2] = [certs.pair('n1'), certs.pair('n2')]
    const [renewed, ...rest] = await certs.make('renew')
    assert.deepEqual([renewed?.name, renewed?.hosts, rest], ['n2', ['db2', '::1'], []])
    assert.ok(Date.parse(renewed!.until) > Date.now() + 364 * DAY_MS)
    assert.deepEqual(certs.pair('n1'), n1)
    assert.notDeepEqual(certs.pair('n2').cert, n2.cert)
    assert.deepEqual(certs.pair('n2').key, n2.key)
    assert.equal(await handshake(certs.pair('n2'), n1, 'db2'), 'n1')
    assert.deepEqual(await certs.make('renew'), [])
    assert.equal((await certs.make('renew', '--all')).length, 2)
  })

  it('reads its files although they were indented', async () => {
    const certs = new Certs()
    await certs.make('init', '--node', 'n1', '--client', 'app')
    const [server, client] = [certs.pair('n1'), certs.pair('client-app')]
    for (const command of [
      ['renew', '--all'],
      ['new-client', 'ann'],
      ['revoke', 'app'],
    ]) {
      for (const name of readdirSync(certs.dir))
        writeFileSync(join(certs.dir, name), String(certs.read(name)).replaceAll(/^/gm, '  '))
      await certs.make(...command)
    }
    assert.equal(await handshake({ ...server, crl: certs.read('ca.crl') }, client), 'CERT_REVOKED')
  })

  it('is not disturbed by a certificate in DER format', async () => {
    const certs = new Certs()
    await certs.make('init', '--node', 'n1', '--client', 'app')
    const other = new Certs()
    await other.make('init', '--node', 'n1')
    writeFileSync(join(certs.dir, 'other.crt'), new X509Certificate(other.read('ca.crt')).raw)
    assert.equal((await certs.make('renew', '--all')).length, 2)
    await certs.make('revoke', 'app')
  })

  it('revokes a certificate and all those it replaced', async () => {
    const certs = new Certs()
    await certs.make('init', '--node', 'n1', '--client', 'n1', '--client', 'app')
    const server = () => ({ ...certs.pair('n1'), crl: certs.read('ca.crl') })
    const [first, other] = [certs.pair('client-app'), certs.pair('client-n1')]
    assert.equal(await handshake(server(), first), 'app')
    await certs.make('renew', '--all')
    const second = certs.pair('client-app')
    const [revoked] = await certs.make('revoke', 'app')
    assert.deepEqual([revoked?.kind, revoked?.name], ['client', 'app'])
    // Both have the same key, so a stolen key works with either.
    for (const stolen of [first, second]) assert.equal(await handshake(server(), stolen), 'CERT_REVOKED')
    assert.equal(await handshake(server(), other), 'n1')
    // A new certificate for the old key would let the thief in again.
    await certs.make('new-client', 'app')
    assert.notDeepEqual(certs.pair('client-app').key, first.key)
    assert.equal(await handshake(server(), certs.pair('client-app')), 'app')
    const n1 = server()
    assert.equal((await certs.make('revoke', 'n1'))[0]?.kind, 'node', 'its files have no prefix')
    assert.equal(await handshake({ ...n1, crl: certs.read('ca.crl') }, first), 'CERT_REVOKED')
    for (const name of ['n1.crt', 'ca', '../client-n1'])
      assert.match(
        await certs.refusal('revoke', name),
        /no certificate for .* Existing certificates: client-app, client-n1/,
      )
  })

  it('reports what is missing or invalid', async () => {
    const certs = new Certs()
    assert.match(await certs.refusal('new-client', 'app'), /has no CA: create one with `balsa certs init`/)
    await certs.make('init', '--client', 'app')
    assert.match(await certs.refusal('new-node', 'n1=db1:7001'), /"db1:7001" is not a valid host/)
    assert.match(await certs.refusal('new-node', 'ca'), /choose another id/)
    assert.match(await certs.refusal('new-client', '../app'), /not a valid client name/)
    renameSync(join(certs.dir, 'ca.key'), join(certs.dir, 'elsewhere'))
    assert.match(await certs.refusal('renew', '--all'), /ca\.key is missing/)
    renameSync(join(certs.dir, 'client-app.key'), join(certs.dir, 'ca.key'))
    assert.match(await certs.refusal('renew', '--all'), /ca\.key is not the key/)
  })
})
