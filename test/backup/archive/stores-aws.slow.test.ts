import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import http, { type IncomingMessage, type ServerResponse } from 'node:http'
import https from 'node:https'
import { connect, type AddressInfo, type Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterEach, beforeEach, describe, it, type TestContext } from 'node:test'
import { inspect } from 'node:util'
import { proxyFor } from '../../../src/outbound/proxy.ts'
import { S3Bucket, type S3Options } from '../../../src/backup/archive/stores/s3-bucket.ts'
import { bucketUrl, s3Settings } from '../../../src/backup/archive/stores/s3-settings.ts'
import { systemClock, type Clock } from '../../../src/common/clock.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { Authority, type Pair } from '../../support/tls/authority.ts'

const NOWHERE = 'http://127.0.0.1:1'
const KEYS = { AWS_ACCESS_KEY_ID: 'from-env', AWS_SECRET_ACCESS_KEY: 'hush' }
const ROLE = 'arn:aws:iam::123456789012:role/backup'
const HOUR_MS = 3_600_000

// The SDK reads `process.env`, so each test gets its own, in which every address is on loopback.
const original = process.env
let home = ''
let skewMs = 0
beforeEach(() => {
  home = temporaryDirectory()
  skewMs = 0
  process.env = {
    HOME: home,
    PATH: original.PATH,
    AWS_ENDPOINT_URL: NOWHERE,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_EC2_METADATA_SERVICE_ENDPOINT: NOWHERE,
  }
})
afterEach(() => void (process.env = original))

const clock: Clock = {
  ...systemClock(),
  after: (_, run) => systemClock({ keepAlive: true }).after(0, run),
  timeOfDay: () => Date.now() + skewMs,
}
const inAnHour = () => new Date(Date.now() + skewMs + HOUR_MS).toISOString()
const temporary = (id: string) => ({
  AccessKeyId: id,
  SecretAccessKey: 'hush',
  Token: 'hush',
  Expiration: inAnHour(),
})

function write(name: string, content: string | Buffer): string {
  const path = join(home, name)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
  return path
}

type Handler = (request: IncomingMessage, body: string, response: ServerResponse) => string

async function listen(t: TestContext, server: http.Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function serve(t: TestContext, handle: Handler, tls?: Pair): Promise<string> {
  const listener: http.RequestListener = (request, response) =>
    void text(request).then((body) => response.end(handle(request, body, response)))
  return tls
    ? `https://${await listen(t, https.createServer(tls, listener))}`
    : `http://${await listen(t, http.createServer(listener))}`
}

const signerOf = ({ headers }: IncomingMessage) =>
  /Credential=([^/]+)/.exec(headers.authorization ?? '')?.[1] ?? ''

/** Starts a store that responds with the key that signed the request, and returns a function that asks it. */
async function connectTo(t: TestContext, handle: Handler = signerOf, tls?: Pair) {
  process.env.AWS_ENDPOINT_URL_S3 = await serve(t, handle, tls)
  const bucket = new S3Bucket('b', { clock })
  return async () =>
    `${(await bucket.describe()).credentials}: ${String((await bucket.send('GET', 'a')).body)}`
}

/** Issues a key that names the caller's token or key. */
const sts: Handler = (request, body) => {
  const query = new URLSearchParams(body)
  const action = query.get('Action')!
  const id = `role-of-${query.get('WebIdentityToken') ?? signerOf(request)}`
  return `<${action}Response><${action}Result><Credentials><AccessKeyId>${id}</AccessKeyId>
    <SecretAccessKey>hush</SecretAccessKey><SessionToken>hush</SessionToken><Expiration>${inAnHour()}</Expiration>
    </Credentials></${action}Result></${action}Response>`
}

function useWebIdentity(endpoint: string, token = 'one'): void {
  process.env.AWS_ENDPOINT_URL_STS = endpoint
  process.env.AWS_ROLE_ARN = ROLE
  process.env.AWS_WEB_IDENTITY_TOKEN_FILE = write('token', token)
}

function refused(attempt: Promise<unknown>, code: string, message: RegExp): Promise<void> {
  return assert.rejects(attempt, (error: NodeJS.ErrnoException) => {
    assert.match(error.message, message)
    assert.doesNotMatch(inspect(error), /hush/)
    return error.code === code
  })
}

describe('S3 settings', () => {
  /** Only computes the URL. */
  function urlWith(config: string | Buffer, env: NodeJS.ProcessEnv = {}, bucket = 'b'): Promise<string> {
    write('.aws/config', config)
    return s3Settings({ HOME: home, ...env }).then((settings) => bucketUrl(bucket, settings))
  }

  it('choose the region, and the address at Amazon', async () => {
    const config = '[default]\nregion = eu-west-1\n'
    assert.equal(await urlWith(''), 'https://b.s3.us-east-1.amazonaws.com')
    assert.equal(await urlWith(config, {}, 'b.c'), 'https://s3.eu-west-1.amazonaws.com/b.c')
    assert.equal(
      await urlWith(config, { AWS_DEFAULT_REGION: 'cn-north-1' }),
      'https://b.s3.cn-north-1.amazonaws.com.cn',
    )
    assert.equal(
      await urlWith(`${config}use_fips_endpoint = true`),
      'https://b.s3-fips.eu-west-1.amazonaws.com',
    )
  })

  it('choose the endpoint and the addressing style', async () => {
    const general = '[default]\nendpoint_url = http://general\n'
    const services = `${general}services = own\n[services own]\ns3 =\n  endpoint_url = http://own\n`
    assert.equal(await urlWith(general), 'http://general/b')
    assert.equal(await urlWith(services), 'http://own/b')
    assert.equal(await urlWith(services, { AWS_ENDPOINT_URL: 'http://env' }), 'http://env/b')
    assert.equal(await urlWith('[default]\ns3 =\n  endpoint_url = http://nested'), 'http://nested/b')
    assert.match(await urlWith(`${general}ignore_configured_endpoint_urls = true`), /amazonaws/)
    assert.equal(await urlWith(`${general}s3 =\n  addressing_style = virtual`), 'http://b.general')
    assert.equal(await urlWith(general, { AWS_S3_ADDRESSING_STYLE: 'virtual' }), 'http://b.general')
  })

  it('accept every encoding and spelling of a profile', async () => {
    const plain = '\ufeff[profile a.b]\r\nendpoint_url = http://own # mine\r\n'
    for (const config of [
      plain,
      Buffer.from(plain, 'utf16le'),
      '[ profile  "a.b" ]\nEndpoint_URL: "http://own"',
    ])
      assert.equal(await urlWith(config, { AWS_PROFILE: 'a.b' }), 'http://own/b')
    assert.equal(
      await urlWith('[profile a b]\nendpoint_url=http://own', { AWS_PROFILE: 'a b' }),
      'http://own/b',
    )
  })

  it('never fall back to Amazon after a mistake', async () => {
    const invalid = (url: Promise<string>, message: RegExp) => refused(url, 'INVALID_ARGUMENT', message)
    await invalid(urlWith('', { ...KEYS, AWS_PROFILE: 'typo' }), /profile "typo" is missing/)
    await invalid(urlWith('[default]\nservices = typo'), /services typo/)
    await invalid(
      urlWith('[default]\nservices = a\n[services a]\ns3 =\nendpoint_url = http://own'),
      /indented/,
    )
    await invalid(urlWith('', { AWS_CONFIG_FILE: join(home, 'typo') }), /ENOENT/)
    await invalid(urlWith('', { AWS_S3_ADDRESSING_STYLE: 'host' }), /path or virtual/)
  })
})

describe('S3 credentials', () => {
  const keys = (name: string, id: string) =>
    `[${name}]\naws_access_key_id = ${id}\naws_secret_access_key = hush/+#;=\n`

  it('come from a profile that is reread, unless variables override it', async (t) => {
    const whoAmI = await connectTo(t)
    process.env.AWS_PROFILE = 'a.b'
    for (const id of ['01', '02']) {
      write('.aws/credentials', keys('a.b', id))
      assert.equal(await whoAmI(), `profile a.b: ${id}`)
    }
    assert.equal((await s3Settings(process.env)).profiles['a.b']?.aws_secret_access_key, 'hush/+#;=')
    Object.assign(process.env, KEYS)
    assert.equal(await whoAmI(), 'environment: from-env')
  })

  it('come from a profile with a space in its name, or with indented keys after an empty one', async (t) => {
    const whoAmI = await connectTo(t)
    write('.aws/config', keys('profile my work', 'config'))
    write(
      '.aws/credentials',
      keys('my work', '01') +
        keys('default', '02')
          .replace(/\n(?=a)/g, '\n  ')
          .replace(']', ']\n  aws_session_token ='),
    )
    assert.equal(await whoAmI(), 'profile default: 02')
    process.env.AWS_PROFILE = 'my work'
    assert.equal(await whoAmI(), 'profile my work: 01')
  })

  it('come from a web identity, and are renewed before they expire', async (t) => {
    const whoAmI = await connectTo(t)
    useWebIdentity(await serve(t, sts))
    assert.equal(await whoAmI(), 'web identity: role-of-one')
    write('token', 'two')
    assert.equal(await whoAmI(), 'web identity: role-of-one')
    skewMs = HOUR_MS - 200_000
    assert.equal(await whoAmI(), 'web identity: role-of-one')
    for (let tries = 0; (await whoAmI()) !== 'web identity: role-of-two'; tries++) assert.ok(tries < 1000)
    write('token', 'three')
    skewMs += HOUR_MS
    assert.equal(await whoAmI(), 'web identity: role-of-three')
  })

  it('are kept while a renewal fails, until they expire', async (t) => {
    const whoAmI = await connectTo(t)
    useWebIdentity(
      await serve(t, (request, body, response) => {
        if (skewMs > 0) response.statusCode = 503
        return sts(request, body, response)
      }),
    )
    await whoAmI()
    skewMs = HOUR_MS - 200_000
    assert.equal(await whoAmI(), 'web identity: role-of-one')
    skewMs = HOUR_MS
    await refused(whoAmI(), 'UNAVAILABLE', /token service .* HTTP 503/)
  })

  it('come from a container endpoint without a proxy, and are renewed when rejected', async (t) => {
    const whoAmI = await connectTo(t, (request, _, response) => {
      if (signerOf(request) !== 'pod-1') return signerOf(request)
      response.statusCode = 400
      return '<Error><Code>ExpiredToken</Code></Error>'
    })
    let count = 0
    Object.assign(process.env, {
      AWS_CONTAINER_CREDENTIALS_FULL_URI: await serve(t, ({ headers }) =>
        JSON.stringify(temporary(`${headers.authorization}-${++count}`)),
      ),
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: write('token', 'pod\n'),
      HTTP_PROXY: NOWHERE,
    })
    assert.equal(await whoAmI(), 'container: pod-2')
  })

  it('come from an instance role without a proxy, unless that is turned off', async (t) => {
    const whoAmI = await connectTo(t)
    process.env.AWS_EC2_METADATA_SERVICE_ENDPOINT = await serve(t, ({ method, url, headers }) => {
      if (method === 'PUT') return 'session'
      return url!.endsWith('/')
        ? 'role'
        : JSON.stringify(temporary(String(headers['x-aws-ec2-metadata-token'])))
    })
    await refused(whoAmI(), 'PERMISSION_DENIED', /No S3 credentials found/)
    Object.assign(process.env, {
      AWS_EC2_METADATA_DISABLED: 'false',
      HTTP_PROXY: NOWHERE,
    })
    assert.equal(await whoAmI(), 'instance role: session')
  })

  it('come from a role in a profile', async (t) => {
    const whoAmI = await connectTo(t)
    process.env.AWS_ENDPOINT_URL_STS = await serve(t, sts)
    write('.aws/credentials', keys('base', 'base'))
    write('.aws/config', `[default]\nrole_arn = ${ROLE}\nsource_profile = base`)
    assert.equal(await whoAmI(), 'profile default: role-of-base')
    write('.aws/config', `[default]\nrole_arn = ${ROLE}\nweb_identity_token_file = ${write('token', 'file')}`)
    assert.equal(await whoAmI(), 'profile default: role-of-file')
  })

  it('come from an instance role at the end of a chain of profiles, unless that is turned off', async (t) => {
    const whoAmI = await connectTo(t)
    process.env.AWS_ENDPOINT_URL_STS = await serve(t, sts)
    let requests = 0
    process.env.AWS_EC2_METADATA_SERVICE_ENDPOINT = await serve(t, ({ method, url }) => {
      requests++
      return method === 'PUT' || url!.endsWith('/') ? 'role' : JSON.stringify(temporary('instance'))
    })
    const first = `[default]\nrole_arn = ${ROLE}\nsource_profile = base\n[profile base]\nrole_arn = ${ROLE}\n`
    write('.aws/config', `${first}source_profile = default`)
    await refused(whoAmI(), 'PERMISSION_DENIED', /from the profile default/)
    write('.aws/config', `${first}credential_source = Ec2InstanceMetadata`)
    await refused(whoAmI(), 'PERMISSION_DENIED', /No S3 credentials found/)
    assert.equal(requests, 0)
    process.env.AWS_EC2_METADATA_DISABLED = 'false'
    assert.equal(await whoAmI(), 'profile default: role-of-role-of-instance')
  })

  it('come from SSO', async (t) => {
    const whoAmI = await connectTo(t)
    process.env.AWS_ENDPOINT_URL_SSO = await serve(t, ({ url, headers }) => {
      const role = new URL(url!, NOWHERE).searchParams.get('role_name')
      const accessKeyId = `${role}-${String(headers['x-amz-sso_bearer_token'])}`
      const expiration = Date.now() + HOUR_MS
      return JSON.stringify({
        roleCredentials: { accessKeyId, secretAccessKey: 'hush', sessionToken: 'hush', expiration },
      })
    })
    write(
      '.aws/config',
      '[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = admin\n' +
        `[sso-session work]\nsso_region = eu-west-1\nsso_start_url = ${NOWHERE}`,
    )
    await refused(whoAmI(), 'PERMISSION_DENIED', /aws sso login/)
    const cache = `.aws/sso/cache/${createHash('sha1').update('work').digest('hex')}.json`
    write(cache, JSON.stringify({ accessToken: 'login', expiresAt: inAnHour() }))
    assert.equal(await whoAmI(), 'profile default: admin-login')
  })

  it('come from a process, whose failure quotes nothing and tries no other source', async (t) => {
    const whoAmI = await connectTo(t)
    useWebIdentity(await serve(t, sts))
    const output = write('output', JSON.stringify({ Version: 1, ...temporary('printed') }))
    write('.aws/config', `[default]\ncredential_process = cat "${output}"`)
    assert.equal(await whoAmI(), 'profile default: printed')
    write('.aws/config', '[default]\ncredential_process = cat hush')
    await refused(whoAmI(), 'PERMISSION_DENIED', /credential_process failed/)
  })

  it('name the reason for which STS refuses them', async (t) => {
    const whoAmI = await connectTo(t)
    useWebIdentity(
      await serve(t, (_, __, response) => {
        response.statusCode = 403
        return '<ErrorResponse><Error><Code>AccessDenied</Code><Message>hush</Message></Error></ErrorResponse>'
      }),
    )
    await refused(whoAmI(), 'PERMISSION_DENIED', /web identity \(AccessDenied\).*trust policy/)
  })
})

describe('a denial by S3', () => {
  for (const code of ['AccessDenied', 'SignatureDoesNotMatch']) {
    it(`with ${code} renews the credentials, at a limited rate`, async (t) => {
      let valid = 'role-of-one'
      const whoAmI = await connectTo(t, (request, _, response) => {
        if (signerOf(request) === valid) return valid
        response.statusCode = 403
        return `<Error><Code>${code}</Code></Error>`
      })
      t.mock.method(clock, 'now', () => 0)
      const issue = t.mock.fn(sts)
      useWebIdentity(await serve(t, issue))
      await whoAmI()
      valid = 'role-of-two'
      write('token', 'two')
      assert.equal(await whoAmI(), 'web identity: role-of-two')
      valid = 'none'
      await assert.rejects(whoAmI(), { code: 'PERMISSION_DENIED' })
      assert.equal(issue.mock.callCount(), 2)
    })
  }
})

describe('a proxy for S3', () => {
  function proxyWith(t: TestContext, onConnect: (request: IncomingMessage, client: Socket) => void) {
    return listen(
      t,
      http.createServer().on('connect', (request, client: Socket) => {
        t.after(() => client.destroy())
        onConnect(
          request,
          client.on('error', () => {}),
        )
      }),
    )
  }

  it('tunnels to S3 and STS, which are verified with the CA bundle', async (t) => {
    const authority = await Authority.create()
    const pair = await authority.issue('server', { names: ['store.test'] })
    const whoAmI = await connectTo(t, signerOf, pair)
    useWebIdentity(await serve(t, sts, pair))
    // Loopback addresses bypass the proxy, so use a name that only the proxy resolves.
    for (const name of ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL_STS'])
      process.env[name] = process.env[name]!.replace('127.0.0.1', 'store.test')
    const targets: string[] = []
    const proxy = await proxyWith(t, ({ url }, client) => {
      targets.push(`https://${url}`)
      const server = connect(Number(url!.split(':')[1]), '127.0.0.1').on('error', () => {})
      t.after(() => server.destroy())
      client.write('HTTP/1.1 200 OK\r\n\r\n')
      client.pipe(server).pipe(client)
    })
    process.env.HTTPS_PROXY = proxy
    await refused(whoAmI(), 'UNAVAILABLE', /certificate/)
    targets.length = 0
    process.env.AWS_CA_BUNDLE = write('ca.pem', authority.ca.replaceAll(/^/gm, '  '))
    assert.equal(await whoAmI(), 'web identity: role-of-one')
    assert.deepEqual(targets, [process.env.AWS_ENDPOINT_URL_STS, process.env.AWS_ENDPOINT_URL_S3])
  })

  it('forwards plain HTTP', async (t) => {
    const proxy = await serve(
      t,
      ({ url, headers }) => `${url} ${headers.host} ${headers['proxy-authorization']}`,
    )
    Object.assign(process.env, KEYS, {
      AWS_ENDPOINT_URL: 'http://store.test:1',
      http_proxy: proxy.replace('//', '//me:a%40b@'),
    })
    const { body } = await new S3Bucket('b', {}).send('GET', 'a')
    assert.equal(String(body), `http://store.test:1/b/a store.test:1 Basic ${btoa('me:a@b')}`)
  })

  it('is named without its password if it refuses or hangs, and can be canceled', async (t) => {
    async function send(onConnect: (client: Socket) => unknown, options: S3Options = {}) {
      const proxy = await proxyWith(t, (_, client) => void onConnect(client))
      Object.assign(process.env, KEYS, {
        AWS_ENDPOINT_URL: 'https://store.test:1',
        HTTPS_PROXY: `http://me:hush@${proxy}`,
      })
      return new S3Bucket('b', { clock, ...options }).send('GET', 'a')
    }
    await refused(
      send((client) => client.end('HTTP/1.1 407 No\r\n\r\n')),
      'UNAVAILABLE',
      /proxy returned HTTP 407/,
    )
    await refused(
      send(() => {}, { idleTimeoutMs: 5 }),
      'UNAVAILABLE',
      /through the proxy .*no activity/,
    )
    const stop = new AbortController()
    await refused(
      send(() => stop.abort(), { signal: stop.signal }),
      'ABORTED',
      /canceled/,
    )
  })

  it('is skipped for loopback', () => {
    const isDirect = (host: string) => !proxyFor(new URL(`http://${host}:9000`), { HTTP_PROXY: NOWHERE })
    for (const host of [
      'LocalHost',
      'b.localhost',
      '127.0.0.1',
      '127.8.9.10',
      '[0::1]',
      '[::ffff:127.0.0.1]',
    ])
      assert.ok(isDirect(host), host)
    for (const host of ['localhost.test', 'notlocalhost', '127.0.0.1.test', '128.0.0.1', '[::2]'])
      assert.ok(!isDirect(host), host)
  })

  it('is skipped for the hosts in NO_PROXY and their subdomains', () => {
    const isDirect = (NO_PROXY: string) =>
      !proxyFor(new URL('https://s3.example.com'), { HTTPS_PROXY: NOWHERE, NO_PROXY })
    for (const list of ['*', 'a, example.com', '.example.com', '*.example.com', 's3.example.com:443'])
      assert.ok(isDirect(list), list)
    for (const list of ['', 'ample.com', 's3.example.com:9000']) assert.ok(!isDirect(list), list)
  })
})
