import { generateKeyPairSync, randomUUID } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { provide } from '../../../scripts/checks/needs.mjs'
import { run } from '../../../test/support/programs.ts'
import { reservePorts } from '../../../test/support/ports.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { until } from '../../../test/support/until.ts'
import { ServerProcess } from '../servers.ts'
import { MissingDependencyError } from '../suite.ts'

const START_TIMEOUT_MS = 120_000

export interface ApiObject {
  readonly metadata: {
    readonly name: string
    readonly resourceVersion: string
    readonly annotations?: Readonly<Record<string, string>>
  }
}

export interface ApiResponse {
  readonly status: number
  readonly body: string
}

/** Finds kube-apiserver, or installs it from conda-forge and keeps it for later runs. */
export async function apiServerProgram(): Promise<string> {
  if (process.env.KUBE_APISERVER !== undefined) return process.env.KUBE_APISERVER
  const { PATH = '' } = provide(['kube-apiserver'], process.env)
  const path = await run('sh', ['-c', 'command -v kube-apiserver'], { env: { PATH } }).catch(() => {
    throw new MissingDependencyError('kube-apiserver is not installed')
  })
  return path.trim()
}

/** A Kubernetes API server on loopback, with a client that never retries. */
export class KubeApiServer implements AsyncDisposable {
  readonly #dir = temporaryDirectory()
  readonly #token = randomUUID()
  readonly #port: number
  readonly #process: ServerProcess
  #agent: Agent | undefined

  private constructor(program: string, endpoints: readonly string[], port: number) {
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
    writeFileSync(join(this.#dir, 'accounts.key'), privateKey.export({ type: 'pkcs1', format: 'pem' }))
    writeFileSync(join(this.#dir, 'tokens.csv'), `${this.#token},admin,admin,system:masters\n`)
    const flags = [
      `--etcd-servers=${endpoints.map((endpoint) => `http://${endpoint}`).join()}`,
      '--bind-address=127.0.0.1',
      `--secure-port=${port}`,
      '--advertise-address=127.0.0.1',
      // The reconciler refuses a loopback address.
      '--endpoint-reconciler-type=none',
      '--cert-dir=.',
      '--token-auth-file=tokens.csv',
      '--service-cluster-ip-range=10.96.0.0/16',
      '--service-account-issuer=https://kubernetes.default.svc',
      '--service-account-key-file=accounts.key',
      '--service-account-signing-key-file=accounts.key',
      // Events share a lease for a minute by default, so hardly any would be granted during a restart.
      '--lease-reuse-duration-seconds=0',
    ]
    this.#port = port
    this.#process = new ServerProcess(program, flags, this.#dir)
  }

  /** @param endpoints the store's addresses, as `host:port` */
  static async start(program: string, endpoints: readonly string[]): Promise<KubeApiServer> {
    const [port] = await reservePorts(1)
    const server = new KubeApiServer(program, endpoints, port!)
    await server.#whenReady()
    return server
  }

  async #whenReady(): Promise<void> {
    const options = { timeoutMs: START_TIMEOUT_MS, evidence: () => `\n${this.#process.log}` }
    // The key is written after the certificate.
    await until('a certificate', () => existsSync(join(this.#dir, 'apiserver.key')), options)
    this.#agent = new Agent({ keepAlive: true, ca: readFileSync(join(this.#dir, 'apiserver.crt')) })
    for (const path of ['/readyz', '/api/v1/namespaces/default'])
      await until(path, async () => (await this.call('GET', path).catch(() => {}))?.status === 200, options)
  }

  async call(method: string, path: string, body?: object): Promise<ApiResponse> {
    const response = await this.open(method, path, body)
    return { status: response.statusCode!, body: await text(response) }
  }

  /** Resolves once the response's headers have arrived. */
  open(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const headers = { authorization: `Bearer ${this.#token}`, 'content-type': 'application/json' }
    const options = { host: '127.0.0.1', port: this.#port, agent: this.#agent, method, path, headers }
    return new Promise((resolve, reject) => {
      request(options, resolve)
        .on('error', reject)
        .end(body && JSON.stringify(body))
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#agent?.destroy()
    await this.#process.kill()
  }
}
