// Runs the chart's jobs and init container as processes, on directories, against a stand-in for the Kubernetes API.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { StatefulSet } from 'kubernetes-types/apps/v1.js'
import type { Job } from 'kubernetes-types/batch/v1.js'
import type { ConfigMap, Container } from 'kubernetes-types/core/v1.js'
import { BalsaClient } from '../../../src/client/client.ts'
import { type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { find, render } from './chart.ts'
import { type Manifest, podEnvironment } from './manifests.ts'

const CLI = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
const TLS = fileURLToPath(new URL('../../support/tls', import.meta.url))
export const RECOVER = { task: 'recover', node: 'balsa-0' }

const renderings = new Map<string, Manifest[]>()

function rendered(maintenance: object): Manifest[] {
  const key = JSON.stringify(maintenance)
  if (!renderings.has(key)) renderings.set(key, render({ maintenance }, '--is-upgrade'))
  return renderings.get(key)!
}

/** The volumes of a release, and its ConfigMap balsa-maintenance. */
export class Release implements AsyncDisposable {
  readonly dir = temporaryDirectory()
  readonly record: Record<string, string> = {}
  /** Called before each request to the API. */
  onRequest: (method: string) => void = () => {}
  /** Where pods look for a leader. Until a node runs, the API's port: it is ours, and no node answers there. */
  #endpoint: string | undefined
  #version = 1
  readonly #api = createServer(
    { cert: fs.readFileSync(join(TLS, 'cert.pem')), key: fs.readFileSync(join(TLS, 'key.pem')) },
    (request, response) => {
      this.onRequest(request.method!)
      const patch = request.method === 'PATCH' ? (json(request) as Promise<ConfigMap>) : undefined
      void Promise.resolve(patch).then((patch) => {
        if (patch && patch.metadata!.resourceVersion !== String(this.#version)) response.statusCode = 409
        else if (patch) this.change(patch.data!)
        response.end(
          JSON.stringify({ metadata: { resourceVersion: String(this.#version) }, data: this.record }),
        )
      })
    },
  )

  /** Each volume gets its own single-node cluster with the key `old`, since only their being old matters. */
  static async create(...pods: string[]): Promise<Release> {
    const release = new Release()
    await once(release.#api.listen(0, '127.0.0.1'), 'listening')
    const script = `#!/bin/sh\nexec '${process.execPath}' '${CLI}' "$@"\n`
    fs.writeFileSync(join(release.dir, 'balsa'), script, { mode: 0o755 })
    fs.copyFileSync(join(TLS, 'cert.pem'), join(release.dir, 'ca.crt'))
    for (const pod of pods) await release.write(pod, 'old')
    return release
  }

  change(data: Record<string, string>): void {
    Object.assign(this.record, data)
    this.#version++
  }

  path(pod: string, name = ''): string {
    return join(this.dir, pod, name)
  }

  /** The directories on a volume, without their ids and times. */
  directories(pod: string): string[] {
    const names = fs.readdirSync(this.path(pod), { withFileTypes: true }).filter((it) => it.isDirectory())
    return names.map(({ name }) => name.replace(/-\w+$/, '')).sort()
  }

  async node(pod: string): Promise<LiveNode> {
    const node = await startLiveNode({ id: pod, data: this.path(pod, 'balsa'), minFreeBytes: '0' })
    this.#endpoint = node.clientAddress
    return node
  }

  /** Runs a node just long enough to write a key. Returns all keys. */
  async write(pod: string, key: string): Promise<string[]> {
    await using node = await this.node(pod)
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.put(key, '')
    this.#endpoint = undefined
    const keys: string[] = []
    for await (const entry of client.scan({ prefix: '' })) keys.push(entry.keyText)
    return keys
  }

  /** Requests a task, and returns a function that runs its job. */
  request(maintenance: object): () => Promise<Outcome> {
    const manifests = rendered(maintenance)
    this.change(find<ConfigMap>(manifests, 'ConfigMap', 'balsa-maintenance').data!)
    const { containers } = find<Job>(manifests, 'Job', 'balsa-0-maintenance').spec!.template.spec!
    return () => this.#run(containers[0]!, 'balsa-0').outcome
  }

  initialize(pod: string): Process {
    const { initContainers } = find<StatefulSet>(rendered({}), 'StatefulSet', 'balsa').spec!.template.spec!
    return this.#run(initContainers![0]!, pod)
  }

  async start(pod: string): Promise<void> {
    const { code, output } = await this.initialize(pod).outcome
    assert.equal(code, 0, output)
  }

  #run(container: Container, pod: string): Process {
    const { port } = this.#api.address() as AddressInfo
    fs.mkdirSync(this.path(pod), { recursive: true })
    const env = {
      ...podEnvironment(container, pod, 'prod', { 'balsa-maintenance': this.record }),
      PATH: this.dir,
      HOME: this.dir,
      ACCOUNT_DIRECTORY: this.dir,
      BALSA_DATA: this.path(pod, 'balsa'),
      BALSA_ENDPOINTS: this.#endpoint ?? `127.0.0.1:${port}`,
      KUBERNETES_SERVICE_HOST: '127.0.0.1',
      KUBERNETES_SERVICE_PORT: String(port),
    }
    const child = spawn(process.execPath, [...container.command!.slice(1), ...container.args!], { env })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += String(text)))
    const outcome = once(child, 'close').then(([code]) => ({ code: code as number, output }))
    return { outcome, output: () => output, stop: () => child.kill() }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#api.closeAllConnections()
    await once(this.#api.close(), 'close')
  }
}

interface Outcome {
  readonly code: number
  readonly output: string
}

interface Process {
  readonly outcome: Promise<Outcome>
  output(): string
  stop(): void
}

export async function expect(job: () => Promise<Outcome>, code: number, message: RegExp): Promise<void> {
  const outcome = await job()
  assert.match(outcome.output, message)
  assert.equal(outcome.code, code)
}

export const finish = (job: () => Promise<Outcome>) => expect(job, 0, /The task has finished/)
