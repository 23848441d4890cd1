import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { ClusterStatus } from '../../src/client/admin/status.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Authority } from '../support/tls/authority.ts'
import { until } from '../support/until.ts'
import { Deployment } from './procedures/deployment.ts'
import { addressesOf, type Flags, type Machine, peersOf } from './procedures/machine.ts'

const ROOT = { BALSA_USER: 'root:secret' }

/** Starts a self-repairing node for each environment, and creates root. */
async function start(cluster: Deployment, envs: readonly Machine['env'][], flags: Flags = {}): Promise<void> {
  for (const env of envs) cluster.members.push(Object.assign(await cluster.newMachine(), { env }))
  const { members } = cluster
  for (const machine of members)
    machine.flags = { 'self-repair': 'on', peers: peersOf(members), join: addressesOf(members), ...flags }
  await cluster.onAll((machine) => machine.start())
  await cluster.settled()
  await cluster.balsa(['user', 'add', 'root', 'secret'])
  Object.assign(cluster.env, ROOT)
}

/** Waits until exactly these nodes report the condition, each for the given reason. */
async function expectReported(cluster: Deployment, expected: Record<string, RegExp>): Promise<void> {
  const matches = async (): Promise<boolean> => {
    const { nodes } = await cluster.json<ClusterStatus>(['status'])
    return nodes.every(({ conditions, health, id }) => {
      const message = conditions?.find(({ kind }) => kind === 'self-repair')?.message ?? ''
      return health === 'serving' && (expected[id] ?? /^$/).test(message)
    })
  }
  await until('the conditions', matches, { evidence: () => `\n${cluster.evidence}` })
}

describe('the login of a self-repairing node', () => {
  it('is missed by `auth enable` and `status`, whose advice brings self-repair back', async () => {
    await using cluster = new Deployment()
    await start(cluster, [ROOT, { BALSA_USER: 'root:wrong' }, {}])
    await expectReported(cluster, {})

    const { errors, exitCode, text } = await cluster.attempt(['auth', 'enable', '--json'])
    assert.deepEqual([exitCode, text], [0, '{}\n'])
    assert.match(errors, /^balsa: warning: self-repair no longer works on n2, n3, .* `BALSA_USER`/)
    await expectReported(cluster, { n2: /password or token is not valid/, n3: /has no login/ })
    assert.match(await cluster.balsa(['status', '--wide']), /^n3: self-repair cannot work.*\nRestart each/m)

    for (const machine of cluster.members.slice(1)) {
      await machine.stop()
      machine.env = ROOT
      await machine.start()
      await machine.ready()
    }
    await expectReported(cluster, {})
    await cluster.newest.loseDisk()
    await cluster.newest.start()
    await cluster.verify()
  })

  it('is checked again when its user changes', async () => {
    await using cluster = new Deployment()
    await start(cluster, [{ BALSA_USER: 'node:first' }])
    await cluster.balsa(['user', 'add', 'node', 'first'])
    await cluster.balsa(['user', 'grant', 'node', 'root'])
    assert.doesNotMatch((await cluster.attempt(['auth', 'enable'])).errors, /self-repair/)
    for (const [command, reason] of [
      ['user password node second', /not valid/],
      ['user password node first', undefined],
      ['user revoke node root', /lacks the root role/],
      ['user delete node', /not valid/],
      ['auth disable', undefined],
    ] as const) {
      await cluster.balsa(command.split(' '))
      await expectReported(cluster, reason ? { n1: reason } : {})
    }
  })

  it('is read again from a token file', async () => {
    await using cluster = new Deployment()
    const file = join(temporaryDirectory(), 'token')
    writeFileSync(file, 'outdated')
    await start(cluster, [{ BALSA_TOKEN_FILE: file }])
    await cluster.balsa(['auth', 'enable'])
    await expectReported(cluster, { n1: /not valid/ })
    writeFileSync(file, await cluster.balsa(['user', 'token']))
    await expectReported(cluster, {})
  })

  it("can be the node's certificate", async () => {
    await using cluster = new Deployment()
    const authority = await Authority.create()
    const dir = temporaryDirectory()
    const flags: Flags = {}
    for (const [name, pem] of Object.entries({ ca: authority.ca, ...(await authority.issue('node')) }))
      writeFileSync((flags[`tls-${name}`] = join(dir, name)), pem)
    cluster.env = { BALSA_CLIENT_TLS_CA: flags['tls-ca']! }
    await start(cluster, [{}], flags)
    await cluster.balsa(['auth', 'enable'])
    await expectReported(cluster, { n1: /has no login/ })
    await cluster.balsa(['user', 'add', 'node', '--no-password'])
    await cluster.balsa(['user', 'grant', 'node', 'root'])
    await expectReported(cluster, {})
  })

  it('does not matter without self-repair', async () => {
    await using cluster = new Deployment()
    await start(cluster, [{}], { 'self-repair': 'off' })
    assert.doesNotMatch((await cluster.attempt(['auth', 'enable'])).errors, /self-repair/)
    await expectReported(cluster, {})
  })
})
