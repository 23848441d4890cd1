// Steps that restore or recover a cluster, each in its own installation.
import assert from 'node:assert/strict'
import { copyFileSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ImageOptions, loadRelease } from './images.ts'
import { CHART, type Installation, podNames, values } from './installation.ts'
import { Witness } from './witness.ts'

type Task = 'restore' | 'recover'

const CLEAR = ['--set', 'maintenance.task=']
const JOBS = 'app.kubernetes.io/name=balsa-maintenance'
const CHOSEN = 'balsa-1'
/** How long to watch nodes that must not start. */
const OBSERVATION_MS = 8000

/** Stands in for `balsa` in a job, and holds it before the last command of either task while /data/hold exists. */
const HOLDING_CLI = `#!/bin/sh
if [ "$1" = recover ] && [ -e /data/hold ]; then
  touch /data/held
  while [ -e /data/hold ]; do sleep 0.2; done
fi
exec /usr/local/bin/balsa "$@"
`

export async function interruptTask(cluster: Installation, tag: string, task: Task): Promise<void> {
  await cluster.reset()
  const path = 'archive.env.PATH=/data/bin:/usr/local/bin:/usr/bin:/bin'
  await cluster.install(
    tag,
    '--set',
    `${path},readReplicas=1,auth.enabled=true,insecure=${task === 'recover'}`,
  )
  try {
    await using witness = new Witness(cluster)
    const interruptions = new Interruptions(cluster, witness, task)
    await interruptions.prepare()
    await interruptions.beforeTheJob()
    await interruptions.whileStaging()
    await interruptions.beforeTheCommit()
    await interruptions.helmOnly()
    await interruptions.afterTheCommit()
  } finally {
    await cluster.kubectl('uncordon', '--selector=kubernetes.io/os')
  }
  await cluster.remove()
}

/** Each method interrupts the task at one point, continues as the manual says, and checks the outcome. */
class Interruptions {
  readonly #cluster: Installation
  readonly #witness: Witness
  readonly #task: Task
  readonly #flags: readonly string[]
  #volume = ''
  #clusterId = ''
  #backedUp: readonly string[] = []
  #replacements = 0

  constructor(cluster: Installation, witness: Witness, task: Task) {
    this.#cluster = cluster
    this.#witness = witness
    this.#task = task
    this.#flags = [
      '--set',
      `maintenance.task=${task},maintenance.node=${CHOSEN},maintenance.source=/data/backup`,
    ]
  }

  async prepare(): Promise<void> {
    await this.#settle()
    await this.#witness.verify()
    await this.#cluster.balsa(CHOSEN, 'backup', '/data/backup')
    this.#backedUp = [...this.#witness.keys]
    await this.#witness.verify()
    this.#volume = await this.#witness.volumeOf(CHOSEN)
    this.#clusterId = await this.#witness.clusterOf(CHOSEN)
    mkdirSync(join(this.#volume, 'bin'))
    writeFileSync(join(this.#volume, 'bin', 'balsa'), HOLDING_CLI, { mode: 0o755 })
  }

  async beforeTheJob(): Promise<void> {
    const cluster = this.#cluster
    cluster.lab.print('the job cannot be scheduled, and runs at the next stop')
    const machine = await cluster.machineOf(CHOSEN)
    await cluster.kubectl('cordon', machine)
    await this.#timeOut()
    await cluster.change(...CLEAR).finally(() => cluster.kubectl('uncordon', machine))
    await this.#expectOldCluster()
    await cluster.change('--set', 'maintenance.task=stop')
    await awaitJobLog(cluster, /no longer requested/)
    await cluster.change(...CLEAR)
    await this.#expectOldCluster()
  }

  async whileStaging(): Promise<void> {
    this.#cluster.lab.print('the job is killed while it builds the new cluster')
    await this.#hold()
    await this.#killJob()
    assert.match(await this.#cluster.change(...CLEAR), /WARNING: the task \S+ had not finished/)
    await this.#expectOldCluster()
  }

  async beforeTheCommit(): Promise<void> {
    const cluster = this.#cluster
    cluster.lab.print('the job is killed just before it commits')
    await this.#hold()
    await cluster.kubectl('delete', 'rolebinding', 'balsa-maintenance')
    this.#release()
    await this.#awaitFile('balsa.staged-')
    await this.#killJob()
    await cluster.change(...CLEAR)
    await this.#expectOldCluster()
  }

  async helmOnly(): Promise<void> {
    const cluster = this.#cluster
    cluster.lab.print('Helm times out, and the task is cleared while its job runs')
    await this.#hold()
    // Now the task is part of the release, as after an installation that timed out, so clearing it deletes objects.
    if (this.#task === 'restore') await cluster.change(...this.#flags, '--no-hooks')
    await Promise.all([
      cluster.change(...CLEAR),
      cluster.lab.sleep(OBSERVATION_MS).then(async () => {
        const phases = (await cluster.pods()).map(({ spec }) => spec.nodeName ?? 'waiting')
        this.#release()
        assert.deepEqual(phases, ['waiting', 'waiting', 'waiting'])
      }),
    ])
    this.#tookEffect()
    await this.#expectNewCluster()
  }

  async afterTheCommit(): Promise<void> {
    const [cluster, witness] = [this.#cluster, this.#witness]
    cluster.lab.print('the job is killed and run again, and then the nodes start one by one')
    const [first, last] = [await cluster.machineOf(CHOSEN), await cluster.machineOf('balsa-2')]
    await cluster.change('--set', 'readReplicas=0')
    await this.#hold()
    await this.#killJob()
    await cluster.change(...this.#flags)
    const { version } = JSON.parse(await cluster.helm('status', 'balsa', '--output=json')) as {
      version: number
    }
    // The task has finished, so this changes nothing.
    await cluster.change(...this.#flags)
    this.#tookEffect()

    // The two other voters would be a majority of the old cluster.
    await cluster.kubectl('cordon', first)
    await cluster.change(...CLEAR, '--no-hooks')
    await cluster.lab.until('the waiting nodes', async () => {
      for (const pod of ['balsa-0', 'balsa-2'])
        assert.match(await cluster.kubectl('logs', pod, '--container=volume'), /stays in place/)
    })
    await cluster.lab.sleep(OBSERVATION_MS)
    assert.deepEqual(await witness.readyPods(), [])
    assert.equal(await witness.clusterOf('balsa-0'), this.#clusterId)
    await cluster.kubectl('cordon', last)
    await cluster.deletePods(['balsa-2'])
    await cluster.kubectl('uncordon', first)
    await cluster.lab.until('two nodes', async () => assert.equal((await witness.readyPods()).length, 2))
    await witness.verify()
    await cluster.kubectl('uncordon', last)
    await cluster.settle()
    cluster.lab.print("a read replica's old volume returns")
    await cluster.change('--set', 'readReplicas=1')
    await this.#expectNewCluster()

    cluster.lab.print('a rollback brings the finished task back')
    await cluster.helm('rollback', 'balsa', String(version))
    await assert.rejects(cluster.change(), /post-upgrade/)
    await awaitJobLog(cluster, /would discard all later writes/)
    await cluster.change(...CLEAR, '--set', 'readReplicas=1')
    await this.#expectOldCluster()
  }

  async #timeOut(): Promise<void> {
    await assert.rejects(this.#cluster.change(...this.#flags, '--timeout=3s'), /post-upgrade/)
  }

  async #hold(): Promise<void> {
    writeFileSync(join(this.#volume, 'hold'), '')
    await this.#timeOut()
    await this.#awaitFile('held')
  }

  #release(): void {
    for (const name of ['hold', 'held']) rmSync(join(this.#volume, name), { force: true })
  }

  async #killJob(): Promise<void> {
    await this.#cluster.kubectl('delete', 'pods', '--selector', JOBS, '--grace-period=1')
    this.#release()
  }

  #awaitFile(prefix: string): Promise<void> {
    const exists = async () => assert.ok(readdirSync(this.#volume).some((name) => name.startsWith(prefix)))
    return this.#cluster.lab.until(prefix, exists)
  }

  async #settle(): Promise<void> {
    await this.#cluster.settle()
    const allReady = async () => assert.equal((await this.#witness.readyPods()).length, 4)
    await this.#cluster.lab.until('the read replica', allReady)
  }

  #tookEffect(): void {
    this.#replacements++
    if (this.#task === 'restore') this.#witness.keys = [...this.#backedUp]
  }

  async #expectNewCluster(): Promise<void> {
    await this.#settle()
    const before = this.#clusterId
    this.#clusterId = await this.#witness.clusterOf(CHOSEN)
    assert.notEqual(this.#clusterId, before, 'the task had no effect')
    await this.#expectOldCluster()
  }

  async #expectOldCluster(): Promise<void> {
    await this.#settle()
    for (const pod of [...podNames(3), 'balsa-read-0']) {
      const volume = await this.#witness.volumeOf(pod)
      const setAside = readdirSync(volume).filter(
        (name) => existsSync(join(volume, name, 'identity')) && name.startsWith('balsa.before-'),
      )
      assert.deepEqual(
        { pod, cluster: await this.#witness.clusterOf(pod), setAside: setAside.length },
        { pod, cluster: this.#clusterId, setAside: this.#replacements },
      )
    }
    assert.deepEqual(
      readdirSync(this.#volume).filter((name) => name.startsWith('balsa.stag')),
      [],
    )
    await this.#witness.verify()
  }
}

function awaitJobLog(cluster: Installation, expected: RegExp): Promise<void> {
  return cluster.lab.until(`a job that logs ${expected}`, async () =>
    assert.match(await cluster.kubectl('logs', '--selector', JOBS, '--tail=-1'), expected),
  )
}

export async function restoreAtInstall(cluster: Installation, tag: string): Promise<void> {
  const { lab } = cluster
  await cluster.reset()
  await cluster.install(tag, '--set', 'replicas=1,insecure=true')
  await cluster.balsa('balsa-0', 'put', 'writes/', 'before')
  await cluster.balsa('balsa-0', 'backup', '/data/backup')
  const backup = join(await cluster.volumeOf('balsa-0'), 'backup')

  await cluster.reset()
  const available = '--output=jsonpath={.items[?(@.status.phase=="Available")].metadata.name}'
  const [volumeName = ''] = (await lab.kubectl(['get', 'pv', available])).split(' ')
  copyFileSync(backup, join(lab.pathOf(volumeName), 'backup'))
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'backups', namespace: cluster.namespace },
    spec: { volumeName, accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  }
  await lab.kubectl(['create', '--filename=-'], JSON.stringify(claim))
  // The lab has no shared volumes, so the restore must run on the machine with the backup.
  const source = `archive.existingClaim=backups,nodeSelector.kubernetes\\.io/hostname=${volumeName.split('-')[0]}`
  const user = ['runAsUser=1000680000', 'runAsGroup=null', 'fsGroup=1000680000']
  const flags = [source, 'maintenance.task=restore,maintenance.source=/archive/backup']
  await cluster.install(
    tag,
    '--wait',
    '--set',
    [...flags, ...user.map((it) => `podSecurityContext.${it}`)].join(),
  )
  const options = ['--set', 'maintenance.options=--at 2026-12-24T10:31:00Z']
  await cluster.helm(
    ...['upgrade', 'balsa', CHART, ...values(tag), ...options],
    ...user.flatMap((it) => ['--set', `podSecurityContext.${it}`]),
  )
  {
    await using witness = new Witness(cluster)
    await cluster.settle()
    witness.keys = ['writes/']
    await witness.verify()
  }
  lab.print('the restored cluster, whose name has changed, replaces a volume')
  await cluster.deleteVolumes(['balsa-0'])
  await cluster.settle()
  assert.match(await cluster.kubectl('exec', 'balsa-2', '--', 'id'), /^uid=1000680000 gid=0/)

  lab.print('a later restore must not inherit --at')
  const later = ['--dry-run=server', '--set', 'maintenance.task=restore,maintenance.source=/archive']
  const remedies = Array.from((await cluster.refusal(...later)).matchAll(/^ {2}--set (\S+)/gm))
  assert.equal(remedies.length, 2)
  for (const [, remedy] of remedies) await cluster.change(...later, '--set', remedy!)
  await cluster.remove()
}

/** Every object is created at once and none is ever deleted, which is harsher than Argo CD. */
export async function applyRendered(
  cluster: Installation,
  tag: string,
  options: ImageOptions,
): Promise<void> {
  const { lab } = cluster
  const old = await loadRelease(lab, options)
  // From "Argo CD, Flux and kubectl" in docs/kubernetes.md.
  const apply = async (tag: string, set: string): Promise<void> => {
    const objects = await cluster.helm(
      'template',
      'balsa',
      CHART,
      '--skip-tests',
      ...values(tag),
      '--set',
      `founders=3,insecure=true,tls.enabled=false,auth.enabled=false,${set}`,
    )
    await lab.kubectl(['--namespace', cluster.namespace, 'apply', '--filename=-'], objects)
  }
  await cluster.reset()
  {
    await using witness = new Witness(cluster)
    const run = async (tag: string, set: string): Promise<void> => {
      await apply(tag, set)
      await cluster.settle()
      await witness.verify()
    }
    await run(old.tag, 'bootstrap=true')
    const before = await witness.clusterOf('balsa-0')
    const recover = 'bootstrap=false,maintenance.task=recover,maintenance.node=balsa-2'
    lab.print('a recovery with the old image')
    await apply(old.tag, recover)
    await awaitJobLog(cluster, /The task has finished/)
    await run(old.tag, 'bootstrap=false')
    const recovered = await witness.clusterOf('balsa-0')
    assert.notEqual(recovered, before)
    lab.print('an image update')
    await run(tag, 'bootstrap=false')
    await cluster.assertImage(tag)
    lab.print('the finished task is applied again')
    await apply(tag, recover)
    await awaitJobLog(cluster, /would discard all later writes/)
    await run(tag, 'bootstrap=false')
    assert.equal(await witness.clusterOf('balsa-0'), recovered)
  }
  await cluster.remove()
}
