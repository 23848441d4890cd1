// Steps for deploy/kubernetes, which follow "Without Helm" in docs/kubernetes.md.
import assert from 'node:assert/strict'
import { existsSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { type ImageOptions, loadRelease } from './images.ts'
import { CHART, type Installation, isReady, podNames } from './installation.ts'
import { ROOT } from './lab.ts'

/** How long to watch empty nodes, which must not create a cluster. */
const OBSERVATION_MS = 15_000

async function apply(cluster: Installation, directory: string, tag: string): Promise<void> {
  const objects = await cluster.lab.kubectl(['kustomize', directory])
  await cluster.lab.kubectl(
    ['apply', '--filename=-'],
    objects.replace(/image: balsa:\S+/, `image: balsa:${tag}`),
  )
}

async function expectNoCluster(cluster: Installation): Promise<void> {
  await cluster.lab.until('nodes that wait', async () => {
    for (const pod of podNames(3)) assert.match(await cluster.kubectl('logs', pod), /run `balsa init`/)
  })
  await cluster.lab.sleep(OBSERVATION_MS)
  for (const pod of podNames(3))
    assert.ok(!existsSync(join(await cluster.volumeOf(pod), 'balsa', 'identity')), `${pod} is in a cluster`)
}

async function install(cluster: Installation, tag: string): Promise<void> {
  await cluster.remove()
  const certs = mkdtempSync(join(cluster.lab.directory, 'certs-'))
  const hosts = 'balsa=balsa.balsa.svc,*.balsa-peers.balsa.svc,*.balsa-peers,localhost'
  const cli = join(ROOT, 'dist', 'cli', 'main.js')
  await cluster.lab.run('node', [cli, 'certs', 'init', '--dir', certs, '--node', hosts, '--client', 'app'])
  await apply(cluster, 'deploy/kubernetes/tls', tag)
  for (const [secret, name] of Object.entries({ 'balsa-tls': 'balsa', app: 'client-app' })) {
    const files = [`${certs}/ca.crt`, `tls.crt=${certs}/${name}.crt`, `tls.key=${certs}/${name}.key`]
    await cluster.kubectl('create', 'secret', 'generic', secret, `--from-file=${files.join()}`)
  }
  await expectNoCluster(cluster)
  for (const pod of podNames(3)) await cluster.balsa(pod, 'init')
  await cluster.settle()
  await cluster.startClient(tag, { secret: 'app', hasCertificate: true })
  await cluster.verify()
  await cluster.assertRefusesStrangers()
}

export async function installManifests(cluster: Installation, tag: string): Promise<void> {
  await install(cluster, tag)
  cluster.lab.print('a volume is lost')
  await cluster.deleteVolumes(['balsa-0'])
  await cluster.settle()
  await cluster.verify()
  cluster.lab.print('all volumes are lost')
  await cluster.deleteVolumes(podNames(3), '--grace-period=1')
  await expectNoCluster(cluster)
  await cluster.remove()
}

export async function moveToChart(cluster: Installation, tag: string): Promise<void> {
  await install(cluster, tag)
  const set = `image.tag=${tag},spread.machines=required,tls.existingSecret=balsa-tls`
  await cluster.helm('install', 'balsa', CHART, '--take-ownership', '--force-conflicts', '--set', set)
  await cluster.settle()
  await cluster.verify()
  await cluster.assertRefusesStrangers()
  await cluster.remove()
}

export async function upgradeManifests(
  cluster: Installation,
  tag: string,
  options: ImageOptions,
): Promise<void> {
  const { lab } = cluster
  const old = await loadRelease(lab, options)
  const applyOld = () => apply(cluster, join(old.tree, 'deploy/kubernetes'), old.tag)
  await cluster.remove()
  await applyOld()
  await cluster.settle()
  await cluster.kubectl('create', 'configmap', 'balsa-bootstrap-off', '--from-literal=BALSA_BOOTSTRAP=off')
  await cluster.startClient(old.tag, {})
  await lab.sleep(OBSERVATION_MS)

  await assert.rejects(apply(cluster, 'deploy/kubernetes', tag), /Apply the subdirectory tls/)
  lab.print('the manifests with TLS, by mistake')
  await apply(cluster, 'deploy/kubernetes/tls', tag)
  await lab.until('a pod that waits for its Secret', async () =>
    assert.match(await cluster.kubectl('events', '--for=pod/balsa-2'), /"balsa-tls" not found/),
  )
  const ready = (await cluster.pods()).filter(isReady).map(({ metadata }) => metadata.name)
  assert.deepEqual(ready, ['balsa-0', 'balsa-1'])

  for (const [what, change, image] of [
    ['the upgrade', () => apply(cluster, 'deploy/kubernetes/insecure', tag), tag],
    ['a rollback', applyOld, old.tag],
  ] as const) {
    lab.print(what)
    await change()
    await cluster.settle()
    await cluster.assertImage(image)
    await cluster.verify()
  }
  await cluster.remove()
}
