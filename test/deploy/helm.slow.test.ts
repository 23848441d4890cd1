// Renders the chart offline. What depends on a live cluster, such as scaling and upgrades, is in campaigns/kubernetes.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { StatefulSet } from 'kubernetes-types/apps/v1.js'
import type { Job } from 'kubernetes-types/batch/v1.js'
import type { ConfigMap, PersistentVolumeClaim, Secret } from 'kubernetes-types/core/v1.js'
import type { Role } from 'kubernetes-types/rbac/v1.js'
import { resolveConfig } from '../../src/config/config.ts'
import { flagOf, SETTING_KEYS } from '../../src/config/settings.ts'
import { environmentName } from '../../src/config/variables.ts'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { find, render } from './support/chart.ts'
import {
  type Manifest,
  podEnvironment,
  readManifests,
  readYaml,
  schemaProblems,
} from './support/manifests.ts'

const KEYS = ['age1first', 'age1second']

/** What the manual prescribes for a running cluster under Argo CD. */
const OFFLINE = { founders: 3, bootstrap: false, auth: { enabled: true, existingSecret: 'root' } }

const EVERYTHING = {
  readReplicas: 2,
  insecure: false,
  tls: { enabled: true, clientAuth: true },
  auth: { enabled: true },
  archive: {
    target: '/archive',
    existingClaim: 'archive',
    existingSecret: 'aws',
    encryptTo: KEYS,
    env: { AWS_REGION: 'eu-west-1' },
  },
  serviceAccount: {
    create: true,
    annotations: { 'eks.amazonaws.com/role-arn': 'arn:aws:iam::1:role/balsa' },
  },
  monitoring: { dashboard: true },
}

const eventsOf = ({ metadata }: Manifest) => metadata.annotations?.['helm.sh/hook']?.split(',') ?? []

/** The hooks of an event, in the order in which Helm runs them. */
function hooks(manifests: readonly Manifest[], event: string): Manifest[] {
  const weight = ({ metadata }: Manifest) => Number(metadata.annotations?.['helm.sh/hook-weight'] ?? 0)
  return manifests.filter((it) => eventsOf(it).includes(event)).sort((a, b) => weight(a) - weight(b))
}

/** A pod's configuration, if it starts after the hooks of `event`. */
function configOf(manifests: readonly Manifest[], pod: string, event = '') {
  const set = find<StatefulSet>(manifests, 'StatefulSet', pod.replace(/-\d+$/, ''))
  const present = [...manifests.filter((it) => eventsOf(it).length === 0), ...hooks(manifests, event)]
  const sources = Object.fromEntries(present.map((it) => [it.metadata.name, (it as ConfigMap).data]))
  const env = podEnvironment(set.spec!.template.spec!.containers[0]!, pod, 'prod', sources)
  const { config, warnings } = resolveConfig({ env })
  assert.deepEqual(warnings, [])
  return config
}

/** The pod templates of all StatefulSets and jobs, by name. */
function podsOf(manifests: readonly Manifest[]) {
  return manifests
    .filter(({ kind }) => kind === 'StatefulSet' || kind === 'Job')
    .map((it) => ({ name: it.metadata.name, pod: (it as StatefulSet | Job).spec!.template.spec! }))
}

/** Runs the hook that configures the cluster against a fake CLI, and returns the last command that it ran. */
function lastCommandOf(manifests: readonly Manifest[]): string {
  const { command, args } = find<Job>(manifests, 'Job', 'balsa-configure').spec!.template.spec!.containers[0]!
  const dir = temporaryDirectory()
  const script = [
    '#!/bin/sh',
    'echo "$*" >last',
    `case $2 in members) echo '[{"leader":true}]' ;; *) echo '{"enabled":true}' ;; esac`,
  ]
  writeFileSync(join(dir, 'balsa'), script.join('\n'), { mode: 0o755 })
  const { status, stderr } = spawnSync(process.execPath, [...command!.slice(1), ...args!], {
    cwd: dir,
    env: { ...process.env, PATH: dir },
    encoding: 'utf8',
  })
  assert.equal(status, 0, stderr)
  return readFileSync(join(dir, 'last'), 'utf8').trim()
}

describe('the Helm chart', needs(program('helm')), () => {
  it('matches the API schemas', () => {
    const maintenance = {
      task: 'restore',
      source: '/archive',
      options: '--revision 811',
      identitySecret: 'age',
    }
    assert.deepEqual(schemaProblems([...render(EVERYTHING), ...render({ ...EVERYTHING, maintenance })]), [])
  })

  it('has three founders, or one in a smaller cluster, and lets the other pods join', () => {
    for (const [values, founders] of [
      [{ replicas: 1 }, 1],
      [{ replicas: 5 }, 3],
      [{ replicas: 1, founders: 3, bootstrap: false }, 3],
    ] as const) {
      const id = `balsa-${values.replicas - 1}`
      const config = configOf(render(values), id)
      assert.deepEqual([...config.peers.keys()], ['balsa-0', 'balsa-1', 'balsa-2'].slice(0, founders))
      assert.deepEqual(
        [config.voters, config.selfRepair, config.peerAdvertise],
        [values.replicas, true, `${id}.balsa-peers:8001`],
      )
    }
  })

  it('allows creating a cluster only during the first installation', () => {
    const install = render()
    assert.equal(configOf(install, 'balsa-0', 'pre-install').bootstrap, true)
    assert.equal(configOf(install, 'balsa-0', 'post-install').bootstrap, false)
    assert.equal(configOf(install, 'balsa-0').bootstrap, false)
    assert.deepEqual(
      hooks(install, 'post-install').map(({ metadata }) => metadata.name),
      ['balsa-wait', 'balsa-bootstrap', 'balsa-configure'],
    )
    for (const manifests of [render({}, '--is-upgrade'), render({ bootstrap: false })])
      assert.ok(manifests.every(({ metadata }) => metadata.name !== 'balsa-bootstrap'))
    assert.equal(configOf(render({ bootstrap: true }), 'balsa-0').bootstrap, true)
  })

  it('can take over the StatefulSet in deploy/kubernetes', () => {
    const immutable = (manifests: readonly Manifest[]) => {
      const { selector, serviceName, podManagementPolicy, volumeClaimTemplates } = find<StatefulSet>(
        manifests,
        'StatefulSet',
        'balsa',
      ).spec!
      return { selector, serviceName, podManagementPolicy, volumeClaimTemplates }
    }
    assert.deepEqual(immutable(render()), immutable(readManifests('deploy/kubernetes/tls/stateful-set.yaml')))
  })

  it('generates a certificate for every pod that scaling can add', () => {
    const { data } = find<Secret>(render({ replicas: 1, tls: { enabled: true } }), 'Secret', 'balsa-tls')
    const certificate = new X509Certificate(Buffer.from(data!['tls.crt']!, 'base64'))
    const scaled = render({ ...EVERYTHING, replicas: 9 })
    const nodes = [configOf(scaled, 'balsa-8'), configOf(scaled, 'balsa-read-1')]
    assert.deepEqual(
      nodes.map(({ joinAs }) => joinAs),
      ['voter', 'learner'],
    )
    const addresses = nodes.flatMap((it) => [it.advertise, it.peerAdvertise, ...it.join!.split(',')])
    for (const address of [...addresses, 'balsa', 'balsa.prod.svc', 'balsa-read.prod.svc'])
      assert.ok(certificate.checkHost(address.split(':')[0]!), address)
  })

  it('gives the certificate to every container that calls a node, because access control starts off', () => {
    const manifests = render({ insecure: false, tls: { enabled: true }, auth: { enabled: true } })
    const containers = podsOf(manifests).flatMap(({ pod }) => [
      ...(pod.initContainers ?? []),
      ...pod.containers,
    ])
    for (const { env, volumeMounts } of containers) {
      assert.equal(env!.find(({ name }) => name === 'BALSA_CLIENT_TLS_CERT')?.value, '/tls/tls.crt')
      assert.ok(volumeMounts!.some(({ mountPath }) => mountPath === '/tls'))
    }
  })

  it('asks cert-manager for the certificate instead, or uses an existing one', () => {
    const kinds = (tls: object) =>
      render({ tls: { enabled: true, ...tls } }).flatMap(({ kind }) =>
        /Secret|Certificate/.test(kind) ? kind : [],
      )
    assert.deepEqual(kinds({ certManager: { issuerRef: { name: 'ca' } } }), ['Certificate'])
    assert.deepEqual(kinds({ existingSecret: 'mine' }), [])
  })

  it('passes settings to the nodes, and gives them time to stop', () => {
    const manifests = render({ settings: { stopWaitMs: 3_600_000, drainMs: 2000, audit: true } })
    const { stopWaitMs, drainMs, audit } = configOf(manifests, 'balsa-0')
    assert.deepEqual([stopWaitMs, drainMs, audit], [3_600_000, 2000, true])
    const pod = find<StatefulSet>(manifests, 'StatefulSet', 'balsa').spec!.template.spec!
    assert.ok(pod.terminationGracePeriodSeconds! * 1000 >= stopWaitMs + drainMs + 20_000)
  })

  it('knows the variable of every setting', () => {
    const settings = Object.fromEntries(SETTING_KEYS.map((key) => [key, 1]))
    const set = find<StatefulSet>(render({ settings }, '--skip-schema-validation'), 'StatefulSet', 'balsa')
    const names = set.spec!.template.spec!.containers[0]!.env!.map(({ name }) => name)
    for (const key of SETTING_KEYS) assert.ok(names.includes(environmentName(flagOf(key))), key)
  })

  it('stops all nodes for a recovery, and gives its job only one volume and one ConfigMap', () => {
    const maintenance = { task: 'recover', node: 'balsa-1' }
    const manifests = render({ readReplicas: 1, maintenance }, '--is-upgrade')
    for (const name of ['balsa', 'balsa-read'])
      assert.equal(find<StatefulSet>(manifests, 'StatefulSet', name).spec!.replicas, 0)
    const claims = podsOf(manifests).flatMap(({ pod }) =>
      pod.volumes!.flatMap((it) => it.persistentVolumeClaim?.claimName ?? []),
    )
    assert.deepEqual(claims, ['data-balsa-1'])
    assert.deepEqual(
      find<Role>(manifests, 'Role', 'balsa-maintenance').rules!.map((it) => [it.resources, it.resourceNames]),
      [[['configmaps'], ['balsa-maintenance']]],
    )
    assert.ok(render(EVERYTHING).every(({ kind }) => !kind.startsWith('Role')))
  })

  it('restores during the installation, and then creates no empty cluster', () => {
    const maintenance = { task: 'restore', source: 's3://bucket' }
    const manifests = render({ maintenance })
    assert.equal(hooks(manifests, 'post-install')[0]!.metadata.name, 'balsa-0-maintenance')
    assert.equal(configOf(manifests, 'balsa-0', 'pre-install').bootstrap, false)
    const claim = find<Manifest & PersistentVolumeClaim>(manifests, 'PersistentVolumeClaim', 'data-balsa-0')
    const set = find<StatefulSet>(manifests, 'StatefulSet', 'balsa')
    assert.deepEqual(claim.spec, set.spec!.volumeClaimTemplates![0]!.spec)
    // Helm deletes the existing object of a hook, and any other object once it is no longer rendered.
    assert.deepEqual([eventsOf(claim), claim.metadata.annotations!['helm.sh/resource-policy']], [[], 'keep'])
    assert.ok(render({ ...OFFLINE, maintenance }).every(({ kind }) => kind !== 'PersistentVolumeClaim'))
  })

  it('changes an ordinary object whenever a hook changes, so that Argo CD syncs', () => {
    const archive = { target: 's3://bucket' }
    const restore = { task: 'restore', source: 's3://bucket' }
    const variants = [
      {},
      ...[{}, { keep: '9d' }, { lag: '9s' }, { encryptTo: [KEYS[0]] }, { encryptTo: [KEYS[1]] }].map(
        (it) => ({
          archive: { ...archive, ...it },
        }),
      ),
      ...[
        { task: 'stop' },
        { task: 'inspect' },
        { task: 'recover', node: 'balsa-0' },
        { task: 'recover', node: 'balsa-1' },
        ...[{}, { source: '/data/a' }, { options: '--revision 5' }, { identitySecret: 'age' }, { id: 2 }].map(
          (it) => ({ ...restore, ...it }),
        ),
      ].map((maintenance) => ({ maintenance })),
    ]
    const ordinary = (values: object) => JSON.stringify(render({ ...OFFLINE, ...values }, '--no-hooks'))
    assert.equal(new Set(variants.map(ordinary)).size, variants.length)
    assert.equal(ordinary({ maintenance: restore }), ordinary({ maintenance: restore }))
  })

  it('renames the jobs that change in an offline rendering, because kubectl cannot update them', () => {
    for (const maintenance of [{}, { task: 'inspect' }, { task: 'recover', node: 'balsa-0' }]) {
      const names = ['a', 'b'].flatMap((tag) =>
        render({ ...OFFLINE, maintenance, image: { tag } }).flatMap((it) =>
          it.kind === 'Job' ? it.metadata.name : [],
        ),
      )
      assert.ok(names.length > 0)
      assert.deepEqual([...new Set(names)], names)
    }
  })

  it('can select grpc-js for the traffic between nodes', () => {
    const manifests = render({ settings: { peerTransport: 'grpc-js' } })
    assert.equal(configOf(manifests, 'balsa-0').peerTransport, 'grpc-js')
  })

  it('listens on IPv4 and IPv6, unless the settings say otherwise', () => {
    const addresses = (settings: object) => {
      const { listen, peerListen, healthListen } = configOf(render({ settings }), 'balsa-0')
      return { listen, peerListen, healthListen }
    }
    assert.deepEqual(Object.values(addresses({})), ['[::]:7001', '[::]:8001', '[::]:9001'])
    assert.equal(addresses({ healthListen: '0.0.0.0:9001' }).healthListen, '0.0.0.0:9001')
  })

  it('can leave the user id to OpenShift', () => {
    const podSecurityContext = { runAsUser: null, runAsGroup: null, fsGroup: null }
    for (const maintenance of [{}, { task: 'inspect' }])
      for (const { pod } of podsOf(render({ podSecurityContext, maintenance }))) {
        assert.deepEqual(Object.keys(pod.securityContext!), [
          'fsGroupChangePolicy',
          'runAsNonRoot',
          'seccompProfile',
        ])
      }
  })

  it('starts the archive with its public keys, and turns encryption off only on request', () => {
    const start = '--json archive start /archive --keep 30d --archive-lag 5s'
    assert.equal(lastCommandOf(render(EVERYTHING)), `${start} --encrypt-to age1first --encrypt-to age1second`)
    for (const encryptTo of [[], null])
      assert.equal(
        lastCommandOf(render({ ...EVERYTHING, archive: { ...EVERYTHING.archive, encryptTo } })),
        start,
      )
    const archive = { ...EVERYTHING.archive, encryptTo: [], unencrypted: true }
    assert.equal(lastCommandOf(render({ ...EVERYTHING, archive })), `${start} --no-encryption`)
  })

  it('gives the private key only to the job that restores', () => {
    const maintenance = { task: 'restore', source: 's3://bucket', identitySecret: 'age' }
    const holders = podsOf(render({ ...EVERYTHING, maintenance })).filter(({ pod }) =>
      pod.volumes?.some(({ secret }) => secret?.secretName === 'age'),
    )
    assert.deepEqual(
      holders.map(({ name }) => name),
      ['balsa-0-maintenance'],
    )
    const { args, volumeMounts } = holders[0]!.pod.containers[0]!
    const { mountPath } = volumeMounts!.find(({ name }) => name === 'identity')!
    assert.deepEqual(args, ['restore', 's3://bucket', '--identity', `${mountPath}/identity`])
  })

  it('lets nodes and the restore job reach the bucket through a service account, without a Secret', () => {
    const archive = { env: { AWS_REGION: 'eu-west-1' } }
    const maintenance = { task: 'restore', source: 's3://bucket' }
    for (const [serviceAccount, account, created] of [
      [EVERYTHING.serviceAccount, 'balsa', 1],
      [{ name: 'mine' }, 'mine', 0],
    ] as const) {
      const manifests = render({ archive, maintenance, serviceAccount })
      assert.equal(manifests.filter(({ kind }) => kind === 'ServiceAccount').length, created)
      const users = podsOf(manifests).filter(({ pod }) => pod.serviceAccountName === account)
      assert.deepEqual(users.map(({ name }) => name).sort(), ['balsa', 'balsa-0-maintenance'])
      for (const { pod } of users) {
        const container = pod.containers[0]!
        assert.equal(container.env!.find(({ name }) => name === 'AWS_REGION')?.value, 'eu-west-1')
        assert.ok(!container.envFrom?.some(({ secretRef }) => secretRef))
      }
    }
    const { metadata } = find<Manifest>(render(EVERYTHING), 'ServiceAccount', 'balsa')
    assert.deepEqual(metadata.annotations, EVERYTHING.serviceAccount.annotations)
    // With --reuse-values, an upgrade from an older chart has no such section.
    for (const values of [{}, { serviceAccount: null }])
      assert.ok(podsOf(render(values)).every(({ pod }) => pod.serviceAccountName === undefined))
  })

  it('installs the alert rules unchanged', () => {
    const manifests = render({ monitoring: { alerts: true, serviceMonitor: true } })
    assert.deepEqual(
      find<{ spec: unknown }>(manifests, 'PrometheusRule', 'balsa').spec,
      readYaml('deploy/monitoring/alerts.yaml'),
    )
  })

  it('rejects values that cannot work', () => {
    for (const [values, message] of [
      [{ replicas: 0 }, /replicas/],
      [{ replica: 3 }, /replica/],
      [{ settings: { peers: 'a=b:1' } }, /peers/],
      [{ settings: { insecure: true } }, /insecure/],
      [{ replicas: 1, founders: 3 }, /needs all of its 3 founders/],
      [{ tls: { enabled: false, existingSecret: 'mine' } }, /require tls.enabled/],
      [{ archive: { target: 's3://bucket' } }, /requires auth.enabled/],
      [{ archive: { encryptTo: KEYS } }, /requires archive.target/],
      [{ ...EVERYTHING, archive: { ...EVERYTHING.archive, encryptTo: ['AGE-SECRET-KEY-1'] } }, /encryptTo/],
      [{ serviceAccount: { annotations: { a: 'b' } } }, /requires serviceAccount.create/],
      [{ maintenance: { task: 'recover' } }, /maintenance.node must be one of/],
      [
        { replicas: 5, bootstrap: true, maintenance: { task: 'recover', node: 'balsa-4' } },
        /may still create/,
      ],
      [{ settings: { healthListen: '[::]:1' } }, /healthListen/],
      [{ maintenance: { task: 'restore' } }, /maintenance.source is missing/],
    ] as const)
      assert.throws(() => render(values), message)
  })
})
