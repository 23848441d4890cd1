import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import type { Container, PodSpec, Service, Volume } from 'kubernetes-types/core/v1.js'
import type { StatefulSet, StatefulSetSpec } from 'kubernetes-types/apps/v1.js'
import type { NetworkPolicy } from 'kubernetes-types/networking/v1.js'
import type { PodDisruptionBudget } from 'kubernetes-types/policy/v1.js'
import { parse } from 'yaml'
import { resolveConfig } from '../../src/config/config.ts'
import {
  podEnvironment,
  readManifests,
  readYaml,
  schemaProblems,
  type Kustomization,
  type Manifest,
} from './support/manifests.ts'

const DIR = 'deploy/kubernetes/tls'
const kustomization = readYaml(`${DIR}/kustomization.yaml`) as Kustomization
const manifests = kustomization.resources.flatMap((file) => readManifests(`${DIR}/${file}`))

function find<T>(kind: string, name: string): T {
  const found = manifests.find((manifest) => manifest.kind === kind && manifest.metadata.name === name)
  assert.ok(found, `there is no ${kind} ${name}`)
  return found as T
}

const nodes = find<StatefulSet>('StatefulSet', 'balsa').spec as StatefulSetSpec
const pod = nodes.template.spec as PodSpec
const container = pod.containers[0] as Container
const labels = nodes.template.metadata?.labels

const environmentOf = (ordinal: number) =>
  podEnvironment(container, `balsa-${ordinal}`, kustomization.namespace)

describe('deploy/kubernetes', () => {
  it('lists every file', () => {
    const there = readdirSync(fileURLToPath(new URL(`../../${DIR}`, import.meta.url)))
    assert.deepEqual(
      [...kustomization.resources, 'kustomization.yaml'].sort(),
      there.filter((file) => file.endsWith('.yaml')).sort(),
    )
  })

  it('matches the API schemas', () => assert.deepEqual(schemaProblems(manifests), []))

  it('would be rejected for a misspelled field, a missing field or a value of the wrong type', () => {
    const set = find<Manifest>('StatefulSet', 'balsa')
    const text = JSON.stringify(set)
    for (const [is, would] of [
      ['readOnlyRootFilesystem', 'readOnlyRootFileSystem'],
      ['"topologyKey":"kubernetes.io/hostname",', ''],
      ['"replicas":3', '"replicas":"3"'],
    ] as const) {
      assert.ok(text.includes(is), is)
      const wrong = JSON.parse(text.replace(is, would)) as Manifest
      assert.notDeepEqual(schemaProblems([wrong]), [], `${would || `without ${is}`} went through`)
    }
  })

  it('starts nodes that know each other and are reachable', () => {
    const ids = Array.from({ length: nodes.replicas! }, (_, ordinal) => `balsa-${ordinal}`)
    for (const [ordinal, id] of ids.entries()) {
      const { config, warnings } = resolveConfig({ env: environmentOf(ordinal) })
      assert.deepEqual(warnings, [])
      assert.equal(config.id, id)
      assert.deepEqual([...config.peers.keys()], ids)
      assert.equal(config.peerAdvertise, `${id}.${nodes.serviceName}:8001`)
      assert.equal(config.advertise, `${id}.${nodes.serviceName}.${kustomization.namespace}.svc:7001`)
      const mount = container.volumeMounts?.find(({ name }) => name === 'data')
      assert.ok(config.dataDir.startsWith(`${mount?.mountPath}/`), 'inside the volume')
      const ports = new Map((container.ports ?? []).map((port) => [port.name, port.containerPort]))
      assert.equal(config.listen, `[::]:${ports.get('clients')}`)
      assert.equal(config.peerListen, `[::]:${ports.get('peers')}`)
    }
    const endpoints = environmentOf(0)['BALSA_ENDPOINTS']?.split(',')
    assert.deepEqual(
      endpoints,
      ids.map((id) => `${id}.${nodes.serviceName}.${kustomization.namespace}.svc:7001`),
    )
  })

  it('repairs itself, and leaves the founding to `balsa init`', () => {
    const { config } = resolveConfig({ env: environmentOf(0) })
    assert.deepEqual([config.selfRepair, config.bootstrap, config.clusterName], [true, false, 'kubernetes'])
    assert.equal(pod.initContainers, undefined)
  })

  it('has TLS on both ports, and trusts no caller without a certificate', () => {
    const { config } = resolveConfig({ env: environmentOf(0) })
    assert.deepEqual(
      [config.insecure, config.tlsCert, config.tlsCa, config.peerTlsCert],
      [false, '/tls/tls.crt', '/tls/ca.crt', '/tls/tls.crt'],
    )
    // A pod of an installation without TLS must not start with these manifests.
    assert.ok(!pod.volumes!.find(({ name }) => name === 'tls')!.secret!.optional)
  })

  it('has a variant that removes all of TLS', () => {
    const { patches } = readYaml(`${DIR}/../insecure/kustomization.yaml`) as { patches: { patch: string }[] }
    const { env } = (parse(patches[0]!.patch) as StatefulSet).spec!.template.spec!.containers[0]!
    const deletions = container.env!.flatMap(({ name }) =>
      /TLS/.test(name) ? { name, $patch: 'delete' } : [],
    )
    assert.deepEqual(env, [{ name: 'BALSA_INSECURE', value: 'on' }, ...deletions])
  })

  it('has no ready pods that a rollout on Kubernetes 1.37 would delete together', () =>
    assert.equal(nodes.minReadySeconds, undefined))

  it('selects the same pods everywhere', () => {
    assert.ok(labels && Object.keys(labels).length > 0)
    assert.deepEqual(nodes.selector.matchLabels, labels)
    const services = ['balsa', 'balsa-peers'].map((name) => find<Service>('Service', name).spec)
    for (const service of services) {
      assert.deepEqual(service?.selector, labels)
      const names = container.ports?.map(({ name }) => name)
      for (const { targetPort } of service?.ports ?? []) assert.ok(names?.includes(targetPort as string))
    }
    const budget = find<PodDisruptionBudget>('PodDisruptionBudget', 'balsa').spec
    assert.deepEqual(budget?.selector?.matchLabels, labels)
    assert.deepEqual(find<NetworkPolicy>('NetworkPolicy', 'balsa').spec?.podSelector?.matchLabels, labels)
    const [apart] = pod.affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []
    assert.deepEqual(apart?.labelSelector?.matchLabels, labels)
  })

  it('lets nodes find each other before any is ready', () => {
    const peers = find<Service>('Service', nodes.serviceName).spec
    assert.equal(peers?.clusterIP, 'None')
    assert.equal(peers?.publishNotReadyAddresses, true)
    assert.equal(nodes.podManagementPolicy, 'Parallel')
  })

  it('allows no more disruptions than a majority can tolerate', () => {
    const { maxUnavailable } = find<PodDisruptionBudget>('PodDisruptionBudget', 'balsa').spec!
    assert.ok(Number(maxUnavailable) >= 1 && Number(maxUnavailable) <= Math.floor((nodes.replicas! - 1) / 2))
  })

  it('uses the right check for each probe, at an address that never has TLS', () => {
    const { startupProbe, livenessProbe, readinessProbe, ports } = container
    const probes = [startupProbe, livenessProbe, readinessProbe].map((probe) => probe?.httpGet)
    assert.deepEqual(
      probes.map((probe) => [probe?.path, probe?.port, probe?.scheme]),
      ['/livez', '/livez', '/readyz'].map((path) => [path, 'health', undefined]),
    )
    const { config } = resolveConfig({ env: environmentOf(0) })
    const port = ports?.find(({ name }) => name === 'health')?.containerPort
    assert.equal(config.healthListen, `[::]:${port}`)
  })

  it('gives a node time to drain and stop before it is killed', () => {
    const { config } = resolveConfig({ env: environmentOf(0) })
    const { periodSeconds = 10, failureThreshold = 3 } = container.readinessProbe!
    assert.ok(config.drainMs > 1000 * periodSeconds * failureThreshold)
    // Twice the program's own ten-second limit.
    assert.ok(pod.terminationGracePeriodSeconds! * 1000 >= config.stopWaitMs + config.drainMs + 20_000)
  })

  it('writes only to its volumes, as an unprivileged user', () => {
    assert.equal(pod.securityContext?.runAsNonRoot, true)
    assert.equal(container.securityContext?.readOnlyRootFilesystem, true)
    assert.equal(container.securityContext?.allowPrivilegeEscalation, false)
    assert.deepEqual(container.securityContext?.capabilities, { drop: ['ALL'] })
    const volumes = [
      ...(pod.volumes as Volume[]).map(({ name }) => name),
      ...nodes.volumeClaimTemplates!.map(({ metadata }) => metadata?.name),
    ]
    assert.deepEqual(container.volumeMounts?.map(({ name }) => name).sort(), volumes.sort())
  })

  it('runs the image of this version', () => {
    const { version } = readYaml('package.json') as { version: string }
    const [image] = kustomization.images
    assert.deepEqual(image, { name: container.image, newName: 'balsa', newTag: version })
  })
})
