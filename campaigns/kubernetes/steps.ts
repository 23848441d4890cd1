import assert from 'node:assert/strict'
import { closeSync, existsSync, openSync, readdirSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { CHART_RELEASE, type ImageOptions, loadRelease } from './images.ts'
import {
  CHART,
  type ClientAccess,
  type Installation,
  isReady,
  podNames,
  values,
  TOKEN_SECONDS,
} from './installation.ts'
import { installManifests, moveToChart, upgradeManifests } from './manifests.ts'
import { applyRendered, interruptTask, restoreAtInstall } from './tasks.ts'
import type { AccessControl } from '../../src/index.ts'

export interface Step {
  readonly name: string
  readonly title: string
  /** The namespace of a step that has its own installation. The other steps share one. */
  readonly separate?: string
  /** True if the step needs `CHART_RELEASE` from Git. */
  readonly needsRelease?: boolean
  run(cluster: Installation, tag: string, options: ImageOptions): Promise<void>
}

const OUTAGE_MS = 60_000
/** How long to watch empty nodes, which must not create a cluster. */
const OBSERVATION_MS = 20_000

const RELEASED_MODES = [
  { name: 'upgrade-plain', mode: 'tls.enabled=false', access: async () => ({}) },
  { name: 'upgrade-tls', mode: 'tls.enabled=true', access: async () => ({ secret: 'balsa-tls' }) },
  {
    name: 'upgrade-certs',
    mode: 'tls.enabled=true,tls.clientAuth=true',
    access: async () => ({ secret: 'balsa-tls', hasCertificate: true }),
  },
  {
    name: 'upgrade-auth',
    mode: 'tls.enabled=true,auth.enabled=true',
    access: (cluster: Installation) => cluster.addUser(),
  },
]

export const STEPS: readonly Step[] = [
  { name: 'install', title: 'install the chart and start the client', run: install },
  { name: 'helm-test', title: "run the chart's tests", run: helmTest },
  { name: 'delete-leader', title: "delete the leader's pod", run: deleteLeader },
  { name: 'delete-volume', title: 'delete a volume', run: deleteVolume },
  { name: 'damage-volume', title: "damage the leader's log", run: damageVolume },
  { name: 'rollout', title: 'roll out while a pod is down for a minute', run: rollOut },
  { name: 'rollout-fix', title: 'roll out the change that a stopped pod needs', run: rollOutFix },
  { name: 'scale', title: 'scale from three nodes to five and back', run: scale },
  { name: 'drain', title: "drain the leader's machine", run: drain },
  {
    name: 'lose-majority',
    title: 'lose two volumes, and recover by following the manual',
    run: loseMajority,
  },
  ...RELEASED_MODES.map(({ name, mode, access }) => ({
    name,
    title: `upgrade from ${CHART_RELEASE} with ${mode}, and roll back`,
    separate: name,
    needsRelease: true,
    run: upgradeChart(mode, access),
  })),
  { name: 'turn-tls-on', title: 'secure an insecure installation', separate: 'insecure', run: turnTlsOn },
  {
    name: 'manifests',
    title: 'install the manifests, and lose one volume and then all',
    separate: 'balsa',
    run: installManifests,
  },
  {
    name: 'old-manifests',
    title: `upgrade from the manifests of ${CHART_RELEASE}, and roll back`,
    separate: 'balsa',
    needsRelease: true,
    run: upgradeManifests,
  },
  { name: 'move-to-chart', title: 'let Helm take over the manifests', separate: 'balsa', run: moveToChart },
  {
    name: 'wrong-image',
    title: 'install with a wrong image, and fix it',
    separate: 'wrong',
    run: wrongImage,
  },
  {
    name: 'restore',
    title: 'interrupt a restore at each step',
    separate: 'restore',
    run: (cluster, tag) => interruptTask(cluster, tag, 'restore'),
  },
  {
    name: 'recover',
    title: 'interrupt a recovery at each step',
    separate: 'recover',
    run: (cluster, tag) => interruptTask(cluster, tag, 'recover'),
  },
  {
    name: 'install-restore',
    title: 'restore during the installation, with a user id like those of OpenShift',
    separate: 'fresh',
    run: restoreAtInstall,
  },
  {
    name: 'apply',
    title: 'install, upgrade and recover with `helm template | kubectl apply`',
    separate: 'apply',
    needsRelease: true,
    run: applyRendered,
  },
  {
    name: 'service-account',
    title: 'log in with a projected token, until Kubernetes has replaced it and it has expired',
    separate: 'accounts',
    run: serviceAccount,
  },
]

async function install(cluster: Installation, tag: string): Promise<void> {
  await cluster.reset()
  await cluster.install(tag)
  await cluster.settle()
  await cluster.startClient(tag, await cluster.addUser())
  await cluster.verify()
  await cluster.assertRefusesStrangers()
}

async function helmTest(cluster: Installation): Promise<void> {
  assert.match(await cluster.helm('test', 'balsa'), /Phase:\s+Succeeded/)
  await cluster.verify()
}

async function deleteLeader(cluster: Installation): Promise<void> {
  await cluster.deletePods([await cluster.leader()])
  await cluster.settle()
  await cluster.verify()
}

async function deleteVolume(cluster: Installation): Promise<void> {
  const before = await cluster.volumeOf('balsa-0')
  await cluster.deleteVolumes(['balsa-0'])
  await cluster.settle()
  assert.notEqual(await cluster.volumeOf('balsa-0'), before, 'the pod kept its volume')
  await cluster.verify()
}

async function damageVolume(cluster: Installation): Promise<void> {
  const pod = await cluster.leader()
  const volume = await cluster.volumeOf(pod)
  const setAside = (): number =>
    readdirSync(volume, { recursive: true, encoding: 'utf8' }).filter((path) => /damaged-\d+$/.test(path))
      .length
  const before = setAside()
  const data = join(volume, 'balsa')
  const names = readdirSync(data, { recursive: true, encoding: 'utf8' })
  for (const name of names.filter((name) => /^log(-\d+)?\/\d+\.(log|ldb)$/.test(name))) {
    const file = openSync(join(data, name), 'r+')
    writeSync(file, Buffer.alloc(64, 'damage'), 0, 64, Math.floor(statSync(join(data, name)).size / 2))
    closeSync(file)
  }
  // A node checks its files when it starts. The next scrub is hours away.
  await cluster.deletePods([pod])
  await cluster.settle()
  assert.equal(setAside(), before + 1, 'the damaged data was not set aside')
  await cluster.verify()
}

async function rollOut(cluster: Installation): Promise<void> {
  // A rollout starts with the highest ordinal, so this pod is the last that it would replace.
  const machine = await cluster.machineOf('balsa-0')
  const before = (await cluster.pods()).map(({ metadata }) => metadata.uid)
  // The volume ties the pod to its machine.
  await cluster.kubectl('cordon', machine)
  await cluster.deletePods(['balsa-0'])
  await Promise.all([
    // As with Argo CD, the chart has no chance to refuse.
    cluster.kubectl('rollout', 'restart', 'statefulset/balsa'),
    cluster.lab.sleep(OUTAGE_MS),
  ])
  assert.ok(
    !(await cluster.pods()).some((pod) => pod.metadata.name === 'balsa-0' && isReady(pod)),
    'balsa-0 is up',
  )
  await cluster.kubectl('uncordon', machine)
  await cluster.settle()
  const kept = (await cluster.pods()).filter(({ metadata }) => before.includes(metadata.uid))
  assert.equal(kept.length, 0, 'the rollout did not replace every pod')
  await cluster.verify()
}

async function rollOutFix(cluster: Installation): Promise<void> {
  const machine = await cluster.machineOf('balsa-0')
  const taint = `broken-${Date.now()}`
  await cluster.kubectl('taint', 'node', machine, `${taint}:NoSchedule`)
  try {
    await cluster.deletePods(['balsa-0'])
    const fix = ['--set', `tolerations[0].key=${taint},tolerations[0].operator=Exists`]
    const message = await cluster.refusal(...fix)
    // An upgrade that replaces no pod is safe.
    await cluster.change('--set', 'minReadySeconds=3')
    await cluster.change(...fix, .../`(.*)`/.exec(message)![1]!.split(' '))
    const ready = (await cluster.pods()).filter(isReady).map(({ metadata }) => metadata.name)
    assert.deepEqual(ready, ['balsa-1', 'balsa-2'])
    await cluster.follow(message)
    await cluster.settle()
  } finally {
    await cluster.kubectl('taint', 'node', machine, `${taint}-`)
  }
  await cluster.verify()
}

async function scale(cluster: Installation): Promise<void> {
  await cluster.change('--set', 'replicas=5')
  await cluster.settle(5)
  cluster.lab.print('five voters')
  // The hardest case: the leader is among the pods that leave.
  await cluster.kubectl('exec', 'balsa-0', '--', 'balsa', 'transfer-leader', 'balsa-4')
  await cluster.change('--set', 'replicas=3')
  await cluster.settle(3)
  await cluster.verify()
}

async function drain(cluster: Installation): Promise<void> {
  const leader = await cluster.leader()
  const machine = await cluster.machineOf(leader)
  await cluster.kubectl('drain', machine, '--delete-emptydir-data', '--timeout=120s')
  const other = await cluster.machineOf(podNames(3).find((pod) => pod !== leader)!)
  await assert.rejects(
    cluster.kubectl('drain', other, '--delete-emptydir-data', '--timeout=4s'),
    /disruption budget/,
    'a second drain was not refused',
  )
  await cluster.kubectl('uncordon', machine, other)
  await cluster.settle()
  await cluster.verify()
}

function upgradeChart(mode: string, access: (cluster: Installation) => Promise<ClientAccess>): Step['run'] {
  return async (cluster, tag, options) => {
    const old = await loadRelease(cluster.lab, options)
    await cluster.reset()
    const set = `minReadySeconds=1,${mode}`
    await cluster.helm('install', 'balsa', join(old.tree, CHART), ...values(old.tag), '--set', set)
    await cluster.settle()
    await cluster.startClient(old.tag, await access(cluster))
    const withoutValues = () => cluster.helm('upgrade', 'balsa', CHART, '--force-conflicts', ...values(tag))
    for (const [what, change, image] of [
      ['an upgrade with --reuse-values', () => cluster.change('--set', `image.tag=${tag}`), tag],
      ['a rollback', () => cluster.helm('rollback', 'balsa'), old.tag],
      ['an upgrade that names no mode', withoutValues, tag],
    ] as const) {
      cluster.lab.print(what)
      await change()
      await cluster.settle()
      await cluster.assertImage(image)
      await cluster.verify()
    }
    await cluster.remove()
  }
}

/** From "TLS" in docs/kubernetes.md. */
async function turnTlsOn(cluster: Installation, tag: string): Promise<void> {
  await cluster.reset()
  await cluster.install(tag, '--set', 'insecure=true')
  await cluster.balsa('balsa-0', 'put', 'before', 'TLS')
  await cluster.follow(await cluster.refusal('--set', 'tls.enabled=true,auth.enabled=true,insecure=false'))
  await cluster.settle()
  await cluster.balsa('balsa-0', 'get', 'before')
  await cluster.startClient(tag, await cluster.addUser())
  await cluster.assertRefusesStrangers()
  await cluster.remove()
}

async function serviceAccount(cluster: Installation, tag: string): Promise<void> {
  const accounts = (...list: object[]) => ['--set-json', `auth.serviceAccounts=${JSON.stringify(list)}`]
  const { namespace, lab } = cluster
  const inClient = (...args: string[]) => cluster.kubectl('exec', 'client', '--', ...args)
  const get = (...login: string[]) =>
    inClient('balsa', 'get', 'fenced', '--endpoints=balsa:7001', '--tls-ca=/tls/ca.crt', ...login)
  await cluster.reset()
  const own = accounts({ namespace, name: 'default', role: 'app' })
  await cluster.install(tag, ...own)
  await cluster.settle()
  await cluster.balsa('balsa-0', 'role', 'grant', 'app', 'readwrite', '--all')
  await cluster.startClient(tag, { secret: 'balsa-tls', audience: 'balsa' })
  const first = await inClient('cat', '/login/token')
  const expiresAt = Date.now() + TOKEN_SECONDS * 1000
  await cluster.verify()
  const forApiServer = '--token-file=/var/run/secrets/kubernetes.io/serviceaccount/token'
  await assert.rejects(get(forApiServer), /its audience must be "balsa"/)

  lab.print('binding the whole namespace instead, and deleting the leader')
  await cluster.change(...accounts({ namespace, role: 'app' }))
  const { issuers } = await cluster.balsa<AccessControl>('balsa-0', 'issuer', 'ls')
  assert.deepEqual(
    issuers![0]!.bindings.map(({ claims }) => claims[0]!.isPrefix),
    [true],
  )
  await deleteLeader(cluster)

  while (Date.now() < expiresAt) {
    lab.print(`the first token expires in ${Math.ceil((expiresAt - Date.now()) / 1000)} s`)
    await lab.sleep(Math.min(60_000, expiresAt - Date.now()))
  }
  await assert.rejects(get(`--token=${first}`), /it has expired/)
  await get('--token-file=/login/token')
  await cluster.verify()

  await cluster.change(...accounts({ namespace: 'other', role: 'app' }))
  await assert.rejects(get('--token-file=/login/token'), /no binding gives helm#system:serviceaccount:/)
  await cluster.change(...accounts())
  assert.deepEqual((await cluster.balsa<AccessControl>('balsa-0', 'issuer', 'ls')).issuers, [])
  await cluster.remove()
}

async function wrongImage(cluster: Installation, tag: string): Promise<void> {
  await cluster.reset()
  await assert.rejects(
    cluster.install('missing', '--set', 'image.pullPolicy=Never', '--timeout=10s'),
    /post-install/,
  )
  const fix = ['--set', `image.tag=${tag}`]
  await cluster.follow(await cluster.refusal(...fix))
  await cluster.change(...fix)
  await cluster.settle()
  await assert.rejects(cluster.get('configmap/balsa-bootstrap'), /not found/)
  await cluster.remove()
}

async function loseMajority(cluster: Installation): Promise<void> {
  const { lab } = cluster
  const replicated = (await cluster.audit()).revision
  await cluster.replicated(replicated)
  const wiped = ['balsa-0', 'balsa-1']
  // Without a grace period, because a lost disk does not wait until the majority can spare it.
  await cluster.deleteVolumes(wiped, '--grace-period=1')
  await lab.until('the empty pods', async () => {
    const running = (await cluster.pods()).filter(({ status }) => status.phase === 'Running')
    assert.equal(running.length, 3)
  })
  const lastWrite = (await cluster.report()).revision
  await lab.sleep(OBSERVATION_MS)
  assert.equal((await cluster.report()).writes, 0, 'writes were acknowledged without a majority')
  assert.equal((await cluster.pods()).filter(isReady).length, 0, 'a pod is ready without a majority')
  for (const pod of wiped)
    assert.ok(!existsSync(join(await cluster.volumeOf(pod), 'balsa', 'identity')), `${pod} is in a cluster`)

  lab.print('no second cluster; recovering')
  // From "Recover from a lost majority" in docs/kubernetes.md.
  await cluster.change('--set', 'maintenance.task=inspect')
  const findings = await cluster.kubectl(
    'logs',
    '-l',
    'app.kubernetes.io/name=balsa-maintenance',
    '--tail=-1',
  )
  assert.equal(mostAdvanced(findings), 'balsa-2')
  await cluster.change('--set', 'maintenance.task=recover', '--set', 'maintenance.node=balsa-2')
  await cluster.change('--set', 'maintenance.task=')
  await cluster.kubectl('rollout', 'status', 'statefulset/balsa', '--timeout=4m')
  await cluster.settle()

  // The same client must continue. As documented, it loses its lock and any writes that the survivor had not received.
  await cluster.report()
  await lab.sleep(2000)
  const { writes, failures } = await cluster.report()
  assert.deepEqual(failures, [], 'calls still fail')
  assert.ok(writes > 0, 'the client did not resume')
  const { lost, revision } = await cluster.audit()
  await cluster.replicated(revision)
  lab.print(`${lost.length} writes had not reached the survivor`)
  assert.deepEqual(
    lost.filter((write) => write.revision <= replicated || write.revision > lastWrite),
    [],
    'writes were lost',
  )
  assert.ok(!findings.includes('Damaged'), 'the inspection reported an empty volume as damaged')
}

/** The node whose last entry has the highest term, then the highest index. Scaling down leaves outdated volumes. */
function mostAdvanced(findings: string): string | undefined {
  const found = findings.matchAll(/node (balsa-\d+)\n.*last entry has term (\d+) and index (\d+)/g)
  const nodes = Array.from(found, ([, id, term, index]) => ({ id, term: Number(term), index: Number(index) }))
  return nodes.sort((a, b) => b.term - a.term || b.index - a.index)[0]?.id
}
