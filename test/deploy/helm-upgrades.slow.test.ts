// What the chart makes of an installation that it finds. campaigns/kubernetes carries such upgrades out.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StatefulSet } from 'kubernetes-types/apps/v1.js'
import { resolveConfig } from '../../src/config/config.ts'
import { needs, program } from '../support/needs.ts'
import { find, render } from './support/chart.ts'
import { renderAmong } from './support/kubernetes-api.ts'
import { type Manifest, podEnvironment, readManifests } from './support/manifests.ts'

interface Mode {
  readonly tls: boolean
  readonly clientAuth: boolean
  readonly auth: boolean
  readonly insecure: boolean
}

const PLAIN: Mode = { tls: false, clientAuth: false, auth: false, insecure: true }
const SECURE: Mode = { tls: true, clientAuth: false, auth: true, insecure: false }
const OPEN_TLS: Mode = { ...PLAIN, tls: true }
const CERTIFICATES: Mode = { ...SECURE, auth: false }
const RELEASED_MODES = [
  PLAIN,
  { ...PLAIN, auth: true },
  OPEN_TLS,
  SECURE,
  { ...CERTIFICATES, clientAuth: true },
]

const CLAIM = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'data-balsa-0' } }

const nodeOf = (manifests: readonly Manifest[]) =>
  find<StatefulSet>(manifests, 'StatefulSet', 'balsa').spec!.template.spec!.containers[0]!

function modeOf(manifests: readonly Manifest[]): Mode {
  const env = podEnvironment(nodeOf(manifests), 'balsa-0', 'prod', { 'balsa-root': { password: 'secret' } })
  const { insecure, peerTlsCert, tlsCert, tlsClientAuth } = resolveConfig({ env }).config
  assert.equal(tlsCert, peerTlsCert)
  return {
    tls: tlsCert !== undefined,
    clientAuth: tlsClientAuth === true,
    auth: 'BALSA_USER' in env,
    insecure,
  }
}

/** Pods that have been ready for so many seconds, or are not ready. */
function pods(...seconds: (number | undefined)[]): Manifest[] {
  return seconds.map((age, ordinal) => {
    const lastTransitionTime = new Date(Date.now() - 1000 * (age ?? 0)).toISOString().replace(/\.\d+/, '')
    const conditions = [{ type: 'Ready', status: age === undefined ? 'False' : 'True', lastTransitionTime }]
    return { apiVersion: 'v1', kind: 'Pod', metadata: { name: `balsa-${ordinal}` }, status: { conditions } }
  })
}

const OLD_PODS = pods(9000, 9000, 9000)

function installed({ tls, clientAuth, auth, insecure }: Mode, ...flags: string[]): Manifest[] {
  const values = { tls: { enabled: tls, clientAuth }, auth: { enabled: auth }, insecure, bootstrap: false }
  return render(values, '--no-hooks', ...flags)
}

/** 0.7.0 knew no `insecure`, and recorded no mode. */
function released(mode: Mode): Manifest[] {
  const manifests = installed(mode)
  const node = nodeOf(manifests)
  node.env = node.env!.filter(({ name }) => name !== 'BALSA_INSECURE')
  const { metadata } = find<Manifest>(manifests, 'ConfigMap', 'balsa-cluster')
  Reflect.deleteProperty(metadata.annotations!, 'balsa/mode')
  return manifests
}

const upgrade = (objects: readonly Manifest[], set = '') =>
  renderAmong([...objects, ...OLD_PODS], '--is-upgrade', `--set=image.tag=new,${set}`)

describe("the chart's mode", needs(program('helm')), () => {
  it('is TLS and access control in a new installation, unless that is insecure', async () => {
    assert.deepEqual(modeOf(await renderAmong([])), SECURE)
    assert.deepEqual(modeOf(await renderAmong([], '--set=auth.enabled=false')), CERTIFICATES)
    assert.deepEqual(modeOf(await renderAmong([], '--set=insecure=true')), PLAIN)
    await assert.rejects(renderAmong([], '--set=tls.enabled=false'), /requires insecure=true/)
  })

  for (const mode of RELEASED_MODES) {
    it(`stays ${JSON.stringify(mode)} after 0.7.0, with and without its values`, async () => {
      const reused = `tls.enabled=${mode.tls},tls.clientAuth=${mode.clientAuth},auth.enabled=${mode.auth}`
      assert.deepEqual(modeOf(await upgrade(released(mode), reused)), mode)
      const upgraded = await upgrade(released(mode))
      assert.deepEqual(modeOf(upgraded), mode)
      assert.deepEqual(modeOf(await upgrade(upgraded)), mode)
    })
  }

  it('stays closed to callers without a certificate, also when it takes over the manifests', async () => {
    for (const objects of [installed(CERTIFICATES), readManifests('deploy/kubernetes/tls/stateful-set.yaml')])
      assert.deepEqual(modeOf(await upgrade(objects)), CERTIFICATES)
  })

  it('changes on request, but TLS only while the nodes are stopped', async () => {
    const secure = 'tls.enabled=true,auth.enabled=true,insecure=false'
    assert.deepEqual(modeOf(await upgrade(installed(OPEN_TLS), secure)), SECURE)
    await assert.rejects(upgrade(installed(PLAIN), secure), new RegExp(`cannot be turned on[^]*${secure}\n`))
    const stopped = installed(PLAIN, '--set=maintenance.task=stop')
    assert.deepEqual(modeOf(await upgrade(stopped, secure)), SECURE)
  })

  it('becomes secure only after the upgrade from 0.7.0, because its nodes would not start', async () => {
    const secure = 'tls.enabled=true,auth.enabled=true,insecure=false'
    const stop = (objects: Manifest[]) => upgrade(objects, 'maintenance.task=stop')
    for (const old of [released(PLAIN), released(OPEN_TLS)]) {
      for (const objects of [old, await stop(await stop(old))])
        await assert.rejects(upgrade(objects, secure), /Finish the upgrade/)
      assert.deepEqual(modeOf(await upgrade(await stop(await upgrade(await stop(old))), secure)), SECURE)
    }
  })

  it('outlasts the loss of the StatefulSet and all volumes', async () => {
    assert.deepEqual(
      modeOf(await upgrade([find<Manifest>(installed(PLAIN), 'ConfigMap', 'balsa-cluster')])),
      PLAIN,
    )
    await assert.rejects(upgrade([]), /cannot look up/)
  })

  it('never replaces the Secrets of an upgrade that forgot its values', async () => {
    for (const section of ['tls', 'auth']) {
      const own = `${section}.existingSecret=mine`
      const objects = installed(SECURE, `--set=${own}`)
      for (const set of ['', `${section}.enabled=true`])
        await assert.rejects(upgrade(objects, set), /uses the Secret mine/)
      await upgrade(objects, own)
    }
  })

  it('outlasts `helm uninstall`, and is required if the volumes have no record of it', async () => {
    const kept = (objects: Manifest[]) => [CLAIM, find<Manifest>(objects, 'ConfigMap', 'balsa-cluster')]
    assert.deepEqual(modeOf(await renderAmong(kept(installed(PLAIN)))), PLAIN)
    await assert.rejects(renderAmong(kept(released(PLAIN))), /cannot look up/)
  })

  it('is required in an offline rendering', () => {
    const offline = (set: string) => render({ tls: {}, auth: {}, insecure: null }, `--set=${set}`)
    for (const set of ['', 'bootstrap=false', 'tls.enabled=true', 'tls.enabled=true,auth.enabled=false'])
      assert.throws(() => offline(set), /cannot look up/)
    assert.deepEqual(modeOf(offline('tls.enabled=true,auth.enabled=true')), SECURE)
    assert.deepEqual(modeOf(offline('tls.enabled=false,auth.enabled=false,insecure=true')), PLAIN)
  })
})

describe("the chart's rollouts", needs(program('helm')), () => {
  const rollOut = (set: string, ...seconds: (number | undefined)[]) =>
    renderAmong([...installed(PLAIN), ...pods(...seconds)], '--is-upgrade', `--set=image.tag=new,${set}`)

  it('count a pod as available as soon as it is ready', async () => {
    const { spec } = find<StatefulSet>(await rollOut('', 0, 0, 0), 'StatefulSet', 'balsa')
    assert.equal(spec!.minReadySeconds, 0)
  })

  it('are refused if Kubernetes 1.37 would delete a majority together', async () => {
    const slow = 'minReadySeconds=600'
    await assert.rejects(rollOut(slow, 5, 5, 9000), /stop balsa-0, balsa-1 together/)
    await assert.rejects(rollOut(slow, 5, 9000, undefined), /stop balsa-0, balsa-2 together/)
    await assert.rejects(rollOut('', 9000, undefined, undefined), /stop balsa-1, balsa-2 together/)
    await rollOut(slow, 5, 9000, 9000)
    await rollOut(slow, 9000, 9000, undefined)
  })

  it('are refused if an earlier Kubernetes would stop a pod that the majority depends on', async () => {
    await assert.rejects(rollOut('', undefined, 9000, 9000), /would stop balsa-2 while the majority/)
  })
})
