import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AwsClient } from 'aws4fetch'
import { reservePorts } from '../../../test/support/ports.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { until } from '../../../test/support/until.ts'
import { programOf, ServerProcess } from '../servers.ts'

export interface AccessKey {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

/** A real S3 server that listens only on the loopback address. */
export abstract class S3Server implements AsyncDisposable {
  readonly url: string
  protected readonly dir = temporaryDirectory()
  protected readonly root = randomKey()
  #process: ServerProcess | undefined

  constructor(port: number) {
    this.url = `http://127.0.0.1:${port}`
  }

  /** Returns a new key that the server accepts for the rest of the run. */
  abstract issueKey(): Promise<AccessKey>
  protected abstract spawn(): ServerProcess

  /** Points to this server, with a static key. */
  get env(): Readonly<Record<string, string>> {
    return {
      ...envFor(this.url),
      AWS_ACCESS_KEY_ID: this.root.accessKeyId,
      AWS_SECRET_ACCESS_KEY: this.root.secretAccessKey,
    }
  }

  /** Starts or restarts the server, and waits until it can store an object. */
  async start(): Promise<void> {
    const server = (this.#process = this.spawn())
    const canWrite = async (): Promise<boolean> => {
      await this.send('PUT', 'probe')
      return (await this.send('PUT', 'probe/object', { body: 'x'.repeat(4096) })).ok
    }
    await until('the S3 server', () => canWrite().catch(() => false), {
      timeoutMs: 60_000,
      evidence: () => `\n${server.log}`,
    })
  }

  /** @param isLocked turns on Object Lock, which then retains every object for a day */
  async createBucket(name: string, isLocked = false): Promise<void> {
    const headers: Record<string, string> = isLocked ? { 'x-amz-bucket-object-lock-enabled': 'true' } : {}
    const created = await this.send('PUT', name, { headers })
    assert.ok(created.ok, created.text)
    if (!isLocked) return
    const body =
      '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
      '<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'
    const locked = await this.send('PUT', `${name}?object-lock`, { body })
    assert.ok(locked.ok, locked.text)
  }

  /** Sends a request as the administrator, without any of Balsa's code. */
  async send(method: string, path: string, init: RequestInit = {}, service = 's3') {
    const client = new AwsClient({ ...this.root, service, region: 'us-east-1', retries: 0 })
    const response = await client.fetch(`${this.url}/${path}`, { method, redirect: 'error', ...init })
    return { ok: response.ok, headers: response.headers, text: await response.text() }
  }

  async kill(): Promise<void> {
    await this.#process?.kill()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill()
  }
}

export class Minio extends S3Server {
  readonly #program: string

  static async install(): Promise<Minio> {
    const [port] = await reservePorts(1)
    return new Minio(await programOf('minio', '--version', 'minio-server'), port!)
  }

  private constructor(program: string, port: number) {
    super(port)
    this.#program = program
  }

  /** Temporary credentials from MinIO's own STS, which last at least 15 minutes. */
  async issueKey(): Promise<AccessKey> {
    const headers = { 'content-type': 'application/x-www-form-urlencoded' }
    const body = 'Action=AssumeRole&Version=2011-06-15&DurationSeconds=900'
    const { ok, text } = await this.send('POST', '', { headers, body }, 'sts')
    assert.ok(ok, text)
    const field = (name: string): string => new RegExp(`<${name}>(.*?)<`).exec(text)![1]!
    return {
      accessKeyId: field('AccessKeyId'),
      secretAccessKey: field('SecretAccessKey'),
      sessionToken: field('SessionToken'),
    }
  }

  protected spawn(): ServerProcess {
    const args = ['server', '--quiet', '--address', new URL(this.url).host, 'data']
    return new ServerProcess(this.#program, args, this.dir, {
      MINIO_ROOT_USER: this.root.accessKeyId,
      MINIO_ROOT_PASSWORD: this.root.secretAccessKey,
      MINIO_UPDATE: 'off',
      MINIO_BROWSER: 'off',
    })
  }
}

/** Each of these also has a port for gRPC. */
const SEAWEED_SERVICES = ['s3', 'master', 'volume', 'filer']

export class SeaweedFs extends S3Server {
  readonly #program: string
  readonly #ports: readonly number[]
  readonly #keys = Array.from({ length: 100 }, randomKey)
  #issued = 0

  static async install(): Promise<SeaweedFs> {
    const ports = await reservePorts(2 * SEAWEED_SERVICES.length)
    return new SeaweedFs(await programOf('weed', 'version', 'seaweedfs'), ports)
  }

  private constructor(program: string, ports: readonly number[]) {
    super(ports[0]!)
    this.#program = program
    this.#ports = ports
    const credentials = [this.root, ...this.#keys].map(({ accessKeyId, secretAccessKey }) => ({
      accessKey: accessKeyId,
      secretKey: secretAccessKey,
    }))
    const identities = [{ name: 'root', credentials, actions: ['Admin'] }]
    writeFileSync(join(this.dir, 's3.json'), JSON.stringify({ identities }))
  }

  async issueKey(): Promise<AccessKey> {
    return this.#keys[this.#issued++] ?? assert.fail('all keys are used up')
  }

  /** Also removes the sockets whose location cannot be configured. */
  override async kill(): Promise<void> {
    await super.kill()
    for (const [i, service] of SEAWEED_SERVICES.entries())
      rmSync(join('/tmp', `seaweedfs-${service}-grpc-${this.#ports[2 * i + 1]}.sock`), { force: true })
  }

  protected spawn(): ServerProcess {
    const ports = SEAWEED_SERVICES.flatMap((service, i) => [
      `-${service}.port=${this.#ports[2 * i]}`,
      `-${service}.port.grpc=${this.#ports[2 * i + 1]}`,
    ])
    const args = [
      ...['server', '-dir=.', '-ip=127.0.0.1', '-ip.bind=127.0.0.1', ...ports, '-s3.port.iceberg=0'],
      ...['-s3', '-s3.config=s3.json', '-s3.localSocket=s3.sock', '-filer.localSocket=filer.sock'],
      ...['-master.telemetry=false', '-volume.preStopSeconds=0'],
      // Otherwise the master waits for an election at every start.
      ...['-master.peers=none', '-master.resumeState=false'],
      // Every bucket takes several volumes.
      ...['-volume.max=100', '-master.volumeSizeLimitMB=256', '-volume.minFreeSpace=100MiB'],
    ]
    return new ServerProcess(this.#program, args, this.dir)
  }
}

/** Points to an endpoint, without credentials. A partial environment must also keep the SDK away from the cloud. */
export function envFor(url: string): Record<string, string> {
  return { HOME: temporaryDirectory(), AWS_EC2_METADATA_DISABLED: 'true', AWS_ENDPOINT_URL: url }
}

function randomKey(): AccessKey {
  return { accessKeyId: randomBytes(10).toString('hex'), secretAccessKey: randomBytes(30).toString('base64') }
}
