import { randomUUID } from 'node:crypto'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { startBalsa } from '../../bench/clusters/balsa.ts'
import type { Cluster } from '../../bench/clusters/cluster.ts'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { CLI } from '../../bench/command.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { buildPrevious } from '../release/previous.ts'
import { etcdPrograms } from './go.ts'
import { KubeApiServer } from './kube-apiserver.ts'
import { programOf } from './servers.ts'
import type { Checks, Suite } from './suite.ts'

/** Counts the requests that a Kubernetes API server fails while its store restarts, one node at a time. */
export const kubernetesRestarts: Suite = {
  name: 'restarts',
  needs: 'kube-apiserver or micromamba, Go, and the Git history; 4 minutes',
  isLong: true,
  run: compareRestarts,
}

const CLIENTS = 16
const ROUNDS = 2

/** The pause after a node is back, in which the API server's connections to it are reopened. */
const SETTLE_MS = 3000
const START_TIMEOUT_MS = 60_000

const NAMESPACE = '/api/v1/namespaces/default'

/** Resolves to whether the request succeeded. */
type Send = (method: string, path: string, body?: object) => Promise<boolean>

async function compareRestarts(checks: Checks): Promise<void> {
  const program =
    process.env.KUBE_APISERVER ?? (await programOf('kube-apiserver', '--version', 'kubernetes-server=1.34'))
  await measureBalsa(program, checks)
  await using cluster = await startEtcd({ program: join(etcdPrograms(), 'etcd') })
  await using server = await KubeApiServer.start(program, cluster.endpoints)
  await underLoad('rolling restart of etcd', server, () => roll(cluster, ROUNDS))
}

async function measureBalsa(program: string, checks: Checks): Promise<void> {
  const tree = process.env.PREVIOUS_RELEASE ?? (await buildPrevious(temporaryDirectory()))
  const previous = resolve(tree, 'dist/cli/main.js')
  let installed = previous
  await using cluster = await startBalsa({
    cli: previous,
    launcher: (_id, command) => command.map((word) => (word === previous ? installed : word)),
  })
  await using server = await KubeApiServer.start(program, cluster.endpoints)
  await underLoad('rolling restart of the previous release', server, () => roll(cluster, ROUNDS))
  installed = CLI
  // Only measured: every node that stops here runs the previous release.
  await underLoad('rolling upgrade', server, () => roll(cluster, 1))
  const [failure] = await underLoad('rolling restart', server, () => roll(cluster, ROUNDS))
  checks.report('a rolling restart fails no request', failure)
}

/** Each round stops the leader last, so that a leader of the previous release hands over to upgraded nodes. */
async function roll(cluster: Cluster, rounds: number): Promise<void> {
  await sleep(SETTLE_MS)
  for (let round = 0; round < rounds; round++) {
    const leader = await cluster.leader()
    for (const node of [...cluster.nodes.filter((each) => each !== leader), leader]) {
      await node.stop('SIGTERM')
      cluster.start(node)
      await node.serving(START_TIMEOUT_MS)
      await sleep(SETTLE_MS)
    }
  }
}

/** Prints the counts, and returns the failures. */
async function underLoad(
  name: string,
  server: KubeApiServer,
  operate: () => Promise<void>,
): Promise<string[]> {
  const failures: string[] = []
  let requests = 0
  let serverErrors = 0
  let slowestMs = 0
  let isDone = false
  const send: Send = async (method, path, object) => {
    const startedAt = performance.now()
    const { status, body } = await server.call(method, NAMESPACE + path, object)
    slowestMs = Math.max(slowestMs, performance.now() - startedAt)
    requests++
    if (status >= 500) serverErrors++
    if (status >= 300) failures.push(`${method} ${status} ${body.trim()}`)
    return status < 300
  }
  const client = async (): Promise<void> => {
    while (!isDone) await useObject(send)
  }
  await Promise.all([...Array.from({ length: CLIENTS }, client), operate().finally(() => (isDone = true))])
  console.log(
    `${name}: ${requests} requests, ${failures.length} failed, ${serverErrors} with HTTP 5xx; ` +
      `the slowest took ${Math.round(slowestMs)} ms`,
  )
  for (const failure of new Set(failures)) console.log(`  ${failure}`)
  return failures
}

/** A create or a delete that is applied twice fails too, with 409 or 404. */
async function useObject(send: Send): Promise<void> {
  const metadata = { name: randomUUID(), namespace: 'default' }
  const path = `/configmaps/${metadata.name}`
  if (!(await send('POST', '/configmaps', { metadata, data: { state: 'created' } }))) return
  await send('PUT', path, { metadata, data: { state: 'updated' } })
  await send('GET', path)
  await send('POST', '/events', { metadata, involvedObject: { kind: 'ConfigMap', ...metadata } })
  await send('GET', '/configmaps?limit=10')
  await send('DELETE', path)
}
