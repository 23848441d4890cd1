import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClientOptions, ClusterStatus, Member } from '../../src/index.ts'
import type { Audit, Report } from './client.ts'
import { CLIENT_MACHINE, type Lab } from './lab.ts'

interface Pod {
  readonly metadata: {
    readonly name: string
    readonly uid: string
    readonly labels: Readonly<Record<string, string>>
    readonly deletionTimestamp?: string
  }
  readonly spec: { readonly nodeName?: string }
  readonly status: {
    readonly phase: string
    readonly conditions?: readonly { readonly type: string; readonly status: string }[]
  }
}

interface StatefulSet {
  readonly metadata: { readonly generation: number }
  readonly status: { readonly observedGeneration: number; readonly updateRevision: string }
}

export const CHART = 'deploy/helm/balsa'

/** The shortest lifetime that Kubernetes allows for a service account token. */
export const TOKEN_SECONDS = 600

/** How the client connects. With nothing, it has no TLS. */
export interface ClientAccess {
  /** A Secret with ca.crt. */
  readonly secret?: string
  /** It presents the tls.crt of that Secret. */
  readonly hasCertificate?: boolean
  readonly login?: ClientOptions['login']
  /** It logs in with a service account token for this audience. */
  readonly audience?: string
}

/** The values of every installation. */
export function values(tag: string): string[] {
  const shorterWait = 'settings.drainMs=2000'
  return ['--set', `image.repository=balsa,image.tag=${tag},spread.machines=required,${shorterWait}`]
}

export function podNames(count: number): string[] {
  return Array.from({ length: count }, (_, ordinal) => `balsa-${ordinal}`)
}

export function isReady(pod: Pod): boolean {
  const ready = pod.status.conditions?.find(({ type }) => type === 'Ready')
  return ready?.status === 'True' && pod.metadata.deletionTimestamp === undefined
}

/** A Balsa cluster and its client, in one namespace. */
export class Installation {
  readonly lab: Lab
  readonly namespace: string

  constructor(lab: Lab, namespace: string) {
    this.lab = lab
    this.namespace = namespace
  }

  kubectl(...args: string[]): Promise<string> {
    return this.lab.kubectl(['--namespace', this.namespace, ...args])
  }

  helm(...args: string[]): Promise<string> {
    return this.lab.helm(['--namespace', this.namespace, ...args])
  }

  /** Starts over with an empty namespace. */
  async reset(): Promise<void> {
    await this.remove()
    await this.kubectl('create', 'namespace', this.namespace)
    await this.kubectl('label', 'namespace', this.namespace, 'pod-security.kubernetes.io/enforce=restricted')
  }

  install(tag: string, ...flags: string[]): Promise<string> {
    return this.helm('install', 'balsa', CHART, ...values(tag), ...flags)
  }

  /** The function `change` of docs/kubernetes.md. */
  change(...flags: string[]): Promise<string> {
    return this.helm('upgrade', 'balsa', CHART, '--reuse-values', '--force-conflicts', ...flags)
  }

  /** Expects the chart to refuse a change, and returns its message. */
  refusal(...flags: string[]): Promise<string> {
    return this.change(...flags).then(
      () => assert.fail('the change was not refused'),
      ({ message }: Error) => (assert.match(message, /execution error/), message),
    )
  }

  /** Runs the commands that a message lists, exactly as they are printed. */
  async follow(message: string): Promise<void> {
    const commands = Array.from(message.matchAll(/^ {2}(kubectl|helm) (.*)$/gm))
    assert.ok(commands.length > 0, `no commands in: ${message}`)
    for (const [, program, rest] of commands)
      await this.lab[program as 'kubectl' | 'helm'](rest!.replace('CHART', CHART).split(' '))
  }

  async get<T>(resource: string): Promise<T> {
    return JSON.parse(await this.kubectl('get', resource, '--output=json')) as T
  }

  /** Runs the command line in a pod. */
  async balsa<T>(pod: string, ...args: string[]): Promise<T> {
    return JSON.parse(
      await this.kubectl('exec', pod, '--container=balsa', '--', 'balsa', ...args, '--json'),
    ) as T
  }

  async pods(names = /^balsa-\d+$/): Promise<Pod[]> {
    const { items } = await this.get<{ items: Pod[] }>('pods')
    return items.filter(({ metadata }) => names.test(metadata.name))
  }

  /** Waits until these pods are gone. kubectl's own wait can miss that, if a new pod takes the name immediately. */
  async deletePods(names: readonly string[], ...flags: string[]): Promise<void> {
    const doomed = (await this.pods()).filter(({ metadata }) => names.includes(metadata.name))
    const uids = new Set(doomed.map(({ metadata }) => metadata.uid))
    await this.kubectl('delete', 'pod', ...names, '--wait=false', ...flags)
    await this.lab.until(`the end of ${names.join(' and ')}`, async () =>
      assert.ok(!(await this.pods()).some(({ metadata }) => uids.has(metadata.uid)), 'still terminating'),
    )
  }

  async deleteVolumes(pods: readonly string[], ...flags: string[]): Promise<void> {
    // A claim stays until its pod is gone.
    await this.kubectl('delete', 'pvc', ...pods.map((pod) => `data-${pod}`), '--wait=false')
    await this.deletePods(pods, ...flags)
  }

  async leader(): Promise<string> {
    const members = await this.balsa<Member[]>('balsa-0', 'members')
    return members.find(({ leader }) => leader)?.id ?? assert.fail('there is no leader')
  }

  async machineOf(pod: string): Promise<string> {
    return (await this.get<Pod>(`pod/${pod}`)).spec.nodeName ?? assert.fail(`${pod} is not scheduled`)
  }

  /** The directory on this host that the pod mounts at /data. */
  async volumeOf(pod: string): Promise<string> {
    const claim = await this.get<{ spec: { volumeName: string } }>(`pvc/data-${pod}`)
    return this.lab.pathOf(claim.spec.volumeName)
  }

  /** Waits until exactly this many pods exist, and all are up to date, ready and connected voters. */
  async settle(count = 3): Promise<void> {
    await this.lab.until(`${count} ready voters`, async () => {
      const { metadata, status } = await this.get<StatefulSet>('statefulset/balsa')
      assert.equal(status.observedGeneration, metadata.generation, 'the rollout has not started')
      const pods = (await this.pods()).map((pod) => ({
        name: pod.metadata.name,
        ready: isReady(pod),
        updated: pod.metadata.labels['controller-revision-hash'] === status.updateRevision,
      }))
      assert.deepEqual(
        pods,
        podNames(count).map((name) => ({ name, ready: true, updated: true })),
      )
      const members = await this.balsa<Member[]>('balsa-0', 'members')
      assert.deepEqual(
        members
          .filter(({ id }) => !id.startsWith('balsa-read-'))
          .map(({ id, voter, connected }) => ({ id, voter, connected }))
          .sort((a, b) => a.id.localeCompare(b.id)),
        podNames(count).map((id) => ({ id, voter: true, connected: true })),
      )
    })
  }

  async assertImage(tag: string): Promise<void> {
    const path = '--output=jsonpath={.items[*].spec.containers[0].image}'
    const images = await this.kubectl('get', 'pods', ...podNames(3), path)
    assert.deepEqual(images.split(' '), Array(3).fill(`balsa:${tag}`))
  }

  /** Waits until all three nodes have applied a revision. */
  async replicated(revision: number): Promise<void> {
    await this.lab.until(`revision ${revision} on all nodes`, async () => {
      const { nodes } = await this.balsa<ClusterStatus>('balsa-0', 'status')
      const current = nodes.filter((node) => (node.revision ?? 0) >= revision).map(({ id }) => id)
      assert.deepEqual(current, podNames(3))
    })
  }

  /** From "Connect an application" in docs/kubernetes.md. */
  async addUser(): Promise<ClientAccess> {
    const login = { user: 'app', password: randomUUID() }
    await this.balsa('balsa-0', 'user', 'add', 'app', login.password)
    await this.balsa('balsa-0', 'role', 'add', 'app')
    await this.balsa('balsa-0', 'role', 'grant', 'app', 'readwrite', '--all')
    await this.balsa('balsa-0', 'user', 'grant', 'app', 'app')
    return { secret: 'balsa-tls', login }
  }

  /** From the client's pod, with neither a certificate nor a login. */
  async assertRefusesStrangers(): Promise<void> {
    const get = ['exec', 'client', '--', 'balsa', 'get', 'fenced', '--json']
    const flags = [`--endpoints=balsa.${this.namespace}.svc:7001`, '--tls-ca=/tls/ca.crt']
    await assert.rejects(this.kubectl(...get, ...flags), /UNAUTHENTICATED/)
  }

  /** Starts client.ts with the library of the given image. */
  async startClient(tag: string, { secret, hasCertificate, login, audience }: ClientAccess): Promise<void> {
    const serviceAccountToken = { audience, path: 'token', expirationSeconds: TOKEN_SECONDS }
    const volumes = [
      ...(secret ? [{ name: 'tls', secret: { secretName: secret } }] : []),
      ...(audience ? [{ name: 'login', projected: { sources: [{ serviceAccountToken }] } }] : []),
    ]
    const options: ClientOptions = {
      endpoints: podNames(3).map((name) => `${name}.balsa-peers.${this.namespace}.svc:7001`),
      ...(secret && {
        tls: { ca: '/tls/ca.crt', ...(hasCertificate && { cert: '/tls/tls.crt', key: '/tls/tls.key' }) },
      }),
      ...(login && { login }),
      ...(audience && { login: { tokenFile: '/login/token' } }),
    }
    const program = readFileSync(join(import.meta.dirname, 'client.ts'), 'utf8')
    const container = {
      name: 'client',
      image: `balsa:${tag}`,
      command: ['node', '--input-type=module-typescript', '--eval', program],
      env: [{ name: 'CLIENT_OPTIONS', value: JSON.stringify(options) }],
      resources: { requests: { cpu: '100m' } },
      volumeMounts: volumes.map(({ name }) => ({ name, mountPath: `/${name}` })),
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
    }
    const spec = {
      nodeName: CLIENT_MACHINE,
      // A restart would forget failures and acknowledged writes.
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 1,
      containers: [container],
      volumes,
      securityContext: { runAsNonRoot: true, runAsUser: 1000, seccompProfile: { type: 'RuntimeDefault' } },
    }
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'client', namespace: this.namespace },
      spec,
    }
    await this.lab.kubectl(['create', '--filename=-'], JSON.stringify(pod))
    await this.lab.until('the client', () => this.audit())
  }

  report(): Promise<Report> {
    return this.#askClient('report')
  }

  audit(): Promise<Audit> {
    return this.#askClient('audit')
  }

  async #askClient<T>(path: string): Promise<T> {
    const url = `/api/v1/namespaces/${this.namespace}/pods/client:8080/proxy/${path}`
    return JSON.parse(await this.lab.kubectl(['get', '--raw', url])) as T
  }

  /** Checks that the client has noticed nothing since the last check, and that every node has its writes. */
  async verify(): Promise<void> {
    const { revision, lost, holdsLock } = await this.audit()
    await this.replicated(revision)
    const { writes, slowestMs, failures } = await this.report()
    this.lab.print(`${writes} writes, slowest call ${slowestMs} ms`)
    assert.ok(failures.length === 0, `${failures.length} failed calls\n${failures.slice(0, 10).join('\n')}`)
    assert.ok(lost.length === 0, `${lost.length} lost writes, starting with ${lost[0]?.key}`)
    assert.ok(holdsLock, 'the lock was lost')
    assert.ok(writes > 0, 'the client wrote nothing')
  }

  /** After a failure: whether the cluster and its client are intact enough for more steps. */
  async isUsable(): Promise<boolean> {
    try {
      const { lost, holdsLock } = await this.audit()
      const pods = await this.pods()
      await this.report()
      return holdsLock && lost.length === 0 && pods.length === 3 && pods.every(isReady)
    } catch {
      return false
    }
  }

  /** Deletes the namespace without waiting for graceful shutdowns. */
  async remove(): Promise<void> {
    await this.kubectl('delete', 'statefulsets,jobs', '--all', '--cascade=orphan')
    await this.kubectl('delete', 'pods', '--all', '--grace-period=1')
    await this.kubectl('delete', 'namespace', this.namespace, '--ignore-not-found')
  }

  async printDiagnostics(): Promise<void> {
    const show = async (...args: string[]): Promise<void> => {
      const output = await this.kubectl(...args).catch((error: Error) => error.message)
      console.log(`---- kubectl --namespace ${this.namespace} ${args.join(' ')}\n${output}`)
    }
    await show('get', 'pods,pvc', '--output=wide')
    await show('events', '--types=Warning')
    const names = await this.kubectl('get', 'pods', '--output=name').catch(() => '')
    for (const pod of names.split('\n').filter(Boolean))
      await show('logs', pod, '--all-containers', '--tail=60')
  }
}
