import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient, type ClientOptions } from '../../../src/index.ts'
import { archiveOf } from '../../../src/health/progress.ts'
import { withToken } from '../../api/etcd/support/etcd-client.ts'
import { callConsole } from '../../support/console.ts'
import { AUDIENCE, IdentityProvider } from '../../support/identity-provider.ts'
import { allFeatures, LiveCluster, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { Authority } from '../../support/tls/authority.ts'
import { until } from '../../support/until.ts'
import { fakeWorld } from '../support/fake-context.ts'
import { openBackup } from '../../../src/client/admin/backup.ts'
import { callAsOperator } from '../../../src/client/admin/operator-call.ts'
import { accessChange } from '../../../src/wire/access/access-control.ts'
import { NO_ISSUER } from '../../../src/wire/access/issuers.ts'
import { kvMethods } from '../../../src/wire/services.ts'

const ROOT = { BALSA_USER: 'root:a long password' }

/** A node with access control, which lets the provider's group `shop` use the keys under `shop/`. */
class Site implements AsyncDisposable {
  readonly dir = temporaryDirectory()
  log = ''
  provider!: IdentityProvider
  node!: LiveNode

  static async start(): Promise<Site> {
    const site = new Site()
    site.provider = await IdentityProvider.start()
    await site.restart()
    await site.succeed(
      ['log-level', 'trace'],
      ['user', 'add', 'root', 'a long password'],
      ['role', 'add', 'shop'],
      ['role', 'grant', 'shop', 'readwrite', 'shop/', '--prefix'],
      ['auth', 'enable'],
      ['issuer', 'add', 'sso', '--url', site.provider.url, '--audience', AUDIENCE],
      ['issuer', 'bind', 'sso', '--claim', 'groups=shop', '--role', 'shop'],
    )
    return site
  }

  async restart(): Promise<void> {
    const { clientAddress: listen = '127.0.0.1:0' } = (this.node as LiveNode | undefined) ?? {}
    await (this.node as LiveNode | undefined)?.stop()
    const settings = { data: join(this.dir, 'data'), listen, audit: 'on' }
    this.node = await startLiveNode(settings, { write: (line) => void (this.log += line) })
    await allFeatures([this.node])
  }

  client(login: ClientOptions['login'], timeoutMs = 30_000): BalsaClient {
    return new BalsaClient({ endpoints: [this.node.clientAddress], login, timeoutMs })
  }

  run(args: readonly string[], env: Record<string, string> = ROOT): Promise<string> {
    return balsa(this.node.clientAddress, args, env)
  }

  async succeed(...commands: (readonly string[])[]): Promise<void> {
    for (const args of commands) assert.match(await this.run(args), /^0/)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.node.stop()
    await this.provider[Symbol.asyncDispose]()
  }
}

/** Runs a command, and returns its exit code followed by its output. */
async function balsa(endpoint: string, args: readonly string[], env = {}): Promise<string> {
  const world = fakeWorld({
    env,
    openBackup,
    connect: (options) => Promise.resolve(new BalsaClient(options)),
  })
  const code = await world.run('--endpoints', endpoint, '--timeout', '30s', ...args)
  return `${code} ${world.stdout.text}${world.stderr.text}`.replace(/\s+/g, ' ')
}

describe('an external identity', () => {
  it('has its roles in every API, is named in every report, and leaves no token in the log', async () => {
    await using site = await Site.start()
    const [token, wrong] = [await site.provider.token(), await site.provider.token('other')]
    const file = { BALSA_TOKEN_FILE: join(site.dir, 'token') }
    writeFileSync(file.BALSA_TOKEN_FILE, `\ufeff${token}\r\n`)
    assert.match(await site.run(['put', 'shop/a', '1'], file), /^0 OK/)
    assert.match(await site.run(['put', 'other', '1'], file), /sso#web cannot write key "other"/)
    assert.match(await site.run(['issuer', 'rm', 'sso'], file), /sso#web needs the root role/)
    assert.match(await site.run(['user', 'token'], file), /gets its tokens from its issuer/)
    assert.match(await site.run(['put', 'shop/a', '2'], { BALSA_TOKEN: wrong }), /audience must be "balsa"/)
    assert.match(await site.run(['get', 'shop/a'], { BALSA_TOKEN_FILE: site.dir }), /^2 .*cannot be read/)

    using etcd = withToken(site.node.clientAddress, token)
    assert.match(JSON.stringify(await etcd('KV.Range', { key: Buffer.from('shop/a') })), /"kvs"/)
    assert.match(JSON.stringify(await etcd('KV.Range', { key: Buffer.from('x') })), /permission denied/)
    assert.equal((await callConsole(site.node.clientAddress, 'session', {}, token)).user, 'sso#web')
    assert.match(await site.run(['clients']), /sso#web/)

    assert.doesNotMatch(await site.run(['rate-limit', 'set', 'sso#web', '--requests', '1']), /^[^0]|warning/)
    const login = { token }
    await using limited = new BalsaClient({
      endpoints: [site.node.clientAddress],
      login,
      waitForRateLimit: false,
    })
    const reads = Array.from({ length: 20 }, () => limited.get('shop/a'))
    await assert.rejects(Promise.all(reads), /sso#web/)
    await Promise.allSettled(reads)

    assert.match(site.log, /"user":"sso#web","operation":"putMany"/)
    assert.doesNotMatch(site.log, /"user":" /)
    assert.match(site.log, /loaded the keys of an issuer/)
    for (const secret of [token, wrong]) assert.ok(!site.log.includes(secret.split('.')[2]!))
  })

  it('loses its access and its watches with its last binding', async () => {
    await using site = await Site.start()
    await using client = site.client({ token: await site.provider.token() })
    const { revision } = await client.put('shop/a', '1')
    const changes = client.watch({ prefix: 'shop/' }, { fromRevision: revision })[Symbol.asyncIterator]()
    await changes.next()
    await site.succeed(
      ['issuer', 'bind', 'sso', '--claim-prefix', 'groups=team-', '--role', 'shop'],
      ['issuer', 'unbind', 'sso', '--claim', 'groups=shop', '--role', 'shop'],
    )
    await client.put('shop/a', '2')
    assert.equal((await changes.next()).done, false, 'another binding took over')
    assert.match(await site.run(['issuer', 'ls']), /sso shop --claim-prefix groups=team-/)

    const ending = assert.rejects(changes.next(), { code: 'PERMISSION_DENIED' })
    await site.succeed(['issuer', 'unbind', 'sso', '--claim-prefix', 'groups=team-', '--role', 'shop'])
    await ending
    await assert.rejects(client.put('shop/a', '3'), /no binding gives sso#web a role/)
  })

  it('keeps its session, watch and lock while tokens expire and the key changes', async () => {
    await using site = await Site.start()
    site.provider.ttlSeconds = 4
    let tokens = 0
    await using client = site.client({ getToken: () => (tokens++, site.provider.token()) })
    const { revision } = await client.put('shop/started', '')
    const changes = client.watch({ prefix: 'shop/count' }, { fromRevision: revision })[Symbol.asyncIterator]()
    const lock = await client.lock('shop/lock')
    const sessionsOpened = async (): Promise<string> => {
      const metrics = await (await fetch(`http://${site.node.clientAddress}/metrics`)).text()
      return /^balsa_requests_total{method="OpenSession"} \d+$/m.exec(metrics)![0]
    }
    const opened = await sessionsOpened()
    const expiredAt = Date.now() + 4000
    await site.provider.rotate()
    let count = 0
    await until('two renewals', async () => {
      await client.increment('shop/count', 1)
      const change = (await changes.next()).value as { entry: { text(): string } }
      assert.equal(change.entry.text(), `${++count}`)
      return tokens > 2 && Date.now() > expiredAt + 500
    })
    assert.equal(lock.signal.aborted, false)
    assert.ok(await client.get(lock.key))
    assert.equal(await sessionsOpened(), opened)
  })

  it('learns why the library has no token, and recovers', async () => {
    await using site = await Site.start()
    let isBroken = true
    const getToken = () => (isBroken ? Promise.reject(new Error('vault is sealed')) : site.provider.token())
    await using client = site.client({ getToken })
    await assert.rejects(client.get('shop/a', { timeoutMs: 500 }), /cannot get a token: vault is sealed/)
    isBroken = false
    assert.equal(await client.get('shop/a'), undefined)
  })
})

describe('balsa issuer explain', () => {
  it('shows the roles and rules or the refusal, and never the token', async () => {
    await using site = await Site.start()
    await site.succeed([
      'issuer',
      'bind',
      'sso',
      '--claim',
      'sub=web',
      '--claim',
      'email=a@b',
      '--role',
      'root',
    ])
    const token = await site.provider.sign({ groups: ['shop'], email: 'a@b', email_verified: false })
    const long = await site.provider.sign({ groups: ['shop'], sub: 'é'.repeat(2000) })
    const file = join(site.dir, 'token')
    writeFileSync(file, `${token}\r\n`)
    for (const [args, expected] of [
      [
        [token],
        /^0 Identity: sso#web Roles: shop .*root fails .*email=a@b fails.*not verified.*sub=web matches/,
      ],
      [['Bearer', token], /^0 Identity/],
      [[file, '--json'], /^0 .*"roles":\["shop"]/],
      [[long], /^0 Identity: sso#é{191}~/],
      [[(await site.run(['user', 'token'])).split(' ')[1]!], /^0 Identity: root Roles: root/],
      [[await site.provider.sign()], /^1 .*Roles: none .*the claim is missing/],
      [[await site.provider.sign({ iss: 'urn:other' })], /^1 Refused: .*"urn:other"/],
      [['a.b.c'], /^1 Refused: this is not a JSON Web Token/],
      [[`"${token}"`], /^2 .*neither an existing file nor a token/],
      [[token, token], /^2 /],
    ] as const) {
      const output = await site.run(['issuer', 'explain', ...args])
      assert.match(output, expected)
      assert.ok(!(output + site.log).includes(token.split('.')[2]!))
    }
    assert.match(await site.run(['issuer', 'explain', token], { BALSA_TOKEN: token }), /needs the root role/)
    assert.match(await site.run(['put', 'shop/a', '1'], { BALSA_TOKEN: long }), /^0/)
  })
})

describe('a binding that may admit strangers', () => {
  it('is refused, by the leader too, unless its prefix has the whole name of an owner', async () => {
    await using site = await Site.start()
    const method = {
      path: kvMethods.ChangeRights.path,
      requestSerialize: accessChange.encode,
      responseDeserialize: () => ({}),
    }
    const options = {
      endpoints: [site.node.clientAddress],
      timeoutMs: 30_000,
      login: { user: 'root', password: 'a long password' },
    }
    for (const [value, isPrefix, message] of [
      ['', true, /is empty/],
      ['', false, /is empty/],
      ['repo:acme', true, /a stranger's/],
    ] as const) {
      const bindings = [{ role: 'root', claims: [{ name: 'sub', value, isPrefix }] }]
      const change = {
        user: '',
        role: '',
        password: new Uint8Array(),
        permission: null,
        action: 'bind',
        issuer: { ...NO_ISSUER, name: 'sso', bindings },
      } as const
      await assert.rejects(callAsOperator(method, change, options), {
        code: 'INVALID_ARGUMENT',
        message,
      })
    }
    const bind = (prefix: string) =>
      site.run(['issuer', 'bind', 'sso', '--role', 'shop', '--claim-prefix', `sub=${prefix}`])
    for (const prefix of ['repo', 'repo:', 'system:', 'https://', '/'])
      assert.match(await bind(prefix), /^2 .*names nobody/, prefix)
    for (const prefix of ['repo:acme', 'system:serviceaccount:shop', 'spiffe://acme.org', 'ada@acme.org'])
      assert.match(await bind(prefix), /^2 .*a stranger's/, prefix)
    for (const prefix of ['repo:acme/', 'system:serviceaccount:shop:', 'system:serviceaccount:team-', 'org'])
      assert.equal(await bind(prefix), '0 OK ', prefix)
    assert.doesNotMatch(await site.run(['issuer', 'ls']), /warning|root/)
    assert.match(await bind('repo:acme/app:ref:refs/tags/v'), /^0 .*also matches/)
    assert.match(await site.run(['issuer', 'ls']), /also matches/)
  })
})

describe('an issuer', () => {
  it('is reached with a CA file that is indented, below a CA that is commented out', async () => {
    await using site = await Site.start()
    const [retired, current] = [await Authority.create(), await Authority.create()]
    await using provider = await IdentityProvider.start(await current.issue('sso'))
    const file = join(site.dir, 'ca.pem')
    writeFileSync(file, `${retired.ca.replaceAll(/^/gm, '# ')}\n${current.ca.replaceAll(/^/gm, '  ')}`)
    const add = ['issuer', 'add', 'own', '--url', provider.url, '--audience', AUDIENCE, '--ca', file]
    assert.equal(await site.run(add), '0 OK ')
  })

  it('is refused if it is unsafe or ambiguous', async () => {
    await using site = await Site.start()
    const secret = join(site.dir, 'jwks')
    writeFileSync(secret, JSON.stringify({ keys: [{ kty: 'oct', k: 'c2VjcmV0' }] }))
    await site.succeed(['user', 'add', 'ci#web', 'a long password'])
    const add = (name: string, url: string) => ['issuer', 'add', name, '--url', url, '--audience', AUDIENCE]
    for (const [args, message] of [
      [add('plain', 'http://sso.invalid'), /only be fetched from an https/],
      [add('twin', site.provider.url), /sso has the same URL and audience/],
      [add('sso', `${site.provider.url}/other`), /delete the issuer first/],
      [add('ci', `${site.provider.url}/ci`), /ci#web could be mistaken/],
      [add('a#b', `${site.provider.url}/ci`), /the name of an issuer must have/],
      [[...add('file', 'urn:file'), '--jwks', secret], /only public keys/],
      [['user', 'add', 'sso#web', 'a long password'], /belong to that issuer/],
      [['issuer', 'bind', 'sso', '--role', 'shop'], /specify --claim/],
      [['issuer', 'bind', 'sso', '--role', 'shpo', '--claim', 'sub=web'], /no role/],
      [['issuer', 'unbind', 'sso', '--role', 'shop', '--claim', 'sub=web'], /has no binding with exactly/],
      [['issuer', 'rm', 'soo'], /there is no issuer "soo"/],
    ] as const) {
      const output = await site.run(args)
      assert.match(output, /^[1-9]/)
      assert.match(output, message)
    }
    assert.match(await site.run(add('typo', `${site.provider.url}/typo`)), /^0 OK .*cannot fetch the keys/)
    await site.succeed(add('typo', `${site.provider.url}/corrected`))
    assert.equal(await site.run(add('sso', site.provider.url)), '0 OK ')
    await site.succeed(['role', 'delete', 'shop'])
    assert.match(await site.run(['issuer', 'ls']), /No bindings/)
  })

  it('survives a restart during its outage and a backup, and is not copied to a standby', async () => {
    await using site = await Site.start()
    const env = { BALSA_TOKEN: await site.provider.token() }
    assert.match(await site.run(['put', 'shop/a', 'first'], env), /^0/)
    site.provider.isDown = true
    await site.restart()
    assert.match(await site.run(['put', 'shop/a', 'saved'], env), /^0/)
    await until('the condition', async () =>
      /cannot refresh the keys of the issuer sso.*503/.test(await site.run(['status'])),
    )
    site.provider.isDown = false
    const [backup, dir] = [join(site.dir, 'backup'), join(site.dir, 'restored')]
    await site.succeed(
      ['backup', backup],
      ['restore', backup, '--dir', dir, '--nodes', '1', '--cluster-name', 'new'],
    )
    await using restored = await LiveCluster.start(dir, 1, 'new')
    assert.equal(await balsa(restored.addresses[0]!, ['get', 'shop/a'], env), '0 saved ')

    await site.succeed(['auth', 'disable'])
    await using standby = await startLiveNode({ clusterName: 'standby' })
    await allFeatures([standby])
    const onStandby = (...args: string[]) => balsa(standby.clientAddress, args)
    assert.match(await onStandby('follow', site.node.clientAddress), /^0/)
    await until('the copy', async () => (await onStandby('get', 'shop/a')) === '0 saved ')
    assert.match(await onStandby('issuer', 'ls'), /No issuers/)
  })

  it('is restored from an archive whose base is older', async () => {
    await using provider = await IdentityProvider.start()
    const [target, dir] = [temporaryDirectory(), join(temporaryDirectory(), 'new')]
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    const archived = (revision: number) =>
      until('the archive', async () => {
        const archive = archiveOf(await client.status())
        return archive !== undefined && archive.baseAtMs > 0 && archive.revision >= revision
      })
    assert.match(await balsa(node.clientAddress, ['archive', 'start', target, '--archive-lag', '1s']), /^0/)
    await archived(0)
    const add = ['issuer', 'add', 'sso', '--url', provider.url, '--audience', AUDIENCE]
    assert.match(await balsa(node.clientAddress, add), /^0/)
    await archived((await client.put('a', '')).revision)
    const restore = ['restore', target, '--dir', dir, '--nodes', '1', '--cluster-name', 'new']
    assert.match(await balsa(node.clientAddress, restore), /^0/)
    await using restored = await startLiveNode({ data: join(dir, 'n1'), clusterName: 'new' })
    await using reader = new BalsaClient({ endpoints: [restored.clientAddress] })
    assert.deepEqual((await reader.accessControl()).issuers, (await client.accessControl()).issuers)
  })
})
