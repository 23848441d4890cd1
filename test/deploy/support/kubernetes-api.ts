// A read-only stand-in for the Kubernetes API, so that the chart's lookups find the objects of a test.
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { CHART, parseManifests } from './chart.ts'
import type { Manifest } from './manifests.ts'

const KINDS: Readonly<Record<string, readonly string[]>> = {
  v1: ['ConfigMap', 'PersistentVolumeClaim', 'Pod', 'Secret', 'Service'],
  'apps/v1': ['StatefulSet'],
  'batch/v1': ['Job'],
  'networking.k8s.io/v1': ['NetworkPolicy'],
  'policy/v1': ['PodDisruptionBudget'],
}

const pluralOf = (kind: string): string => `${kind.toLowerCase().replace(/y$/, 'ie')}s`

/** Renders the chart as `helm install` does in a namespace with these objects. */
export async function renderAmong(objects: readonly Manifest[], ...flags: string[]): Promise<Manifest[]> {
  await using server = createServer((request, response) => {
    const body = responseTo(request.url!.split('?')[0]!, objects)
    response.writeHead(body ? 200 : 404, { 'content-type': 'application/json' })
    response.end(JSON.stringify(body ?? {}))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const dir = temporaryDirectory()
  const config = {
    clusters: [
      { name: 'test', cluster: { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` } },
    ],
    contexts: [{ name: 'test', context: { cluster: 'test' } }],
    'current-context': 'test',
  }
  writeFileSync(join(dir, 'config'), JSON.stringify(config), { mode: 0o600 })
  const online = ['--dry-run=server', '--disable-openapi-validation', '--take-ownership', '--qps=1000']
  const env = { PATH: process.env['PATH'], HOME: dir, KUBECONFIG: join(dir, 'config') }
  const args = ['template', 'balsa', CHART, '-n', 'prod', ...online, ...flags]
  return parseManifests((await promisify(execFile)('helm', args, { env })).stdout)
}

function responseTo(path: string, objects: readonly Manifest[]): object | undefined {
  if (path === '/version') return { major: '1', minor: '37', gitVersion: 'v1.37.0' }
  if (path === '/api') return { versions: ['v1'] }
  if (path === '/apis') {
    const named = Object.keys(KINDS).filter((it) => it.includes('/'))
    const versionsOf = (groupVersion: string) => [{ groupVersion, version: 'v1' }]
    return { groups: named.map((it) => ({ name: it.split('/')[0], versions: versionsOf(it) })) }
  }
  const [, apiVersion = '', plural, name] =
    /^\/apis?\/((?:[^/]+\/)?v1)(?:\/namespaces\/prod\/(\w+)(?:\/(.+))?)?$/.exec(path) ?? []
  const kinds = KINDS[apiVersion]
  if (kinds === undefined) return undefined
  if (plural === undefined) {
    const resources = kinds.map((kind) => ({ kind, name: pluralOf(kind), namespaced: true }))
    return { groupVersion: apiVersion, resources }
  }
  const items = objects.filter(({ kind }) => pluralOf(kind) === plural)
  return name ? items.find(({ metadata }) => metadata.name === name) : { apiVersion, kind: 'List', items }
}
