import assert from 'node:assert/strict'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import { decodeChecked, encodeChecked } from '../../src/storage/checked-file.ts'
import { STARTS_FILE } from '../../src/storage/starts-file.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { type Machine, type Started, TWO_MACHINES, twoMachines } from './support/two-machines.ts'

describe('a node that other machines can reach', needs(TWO_MACHINES), () => {
  const certs = join(temporaryDirectory(), 'certs')
  const ca = `${certs}/ca.crt`
  const anonymous = ['--endpoints=https://10.0.0.1:7001', `--tls-ca=${ca}`]
  const certified = [...anonymous, `--tls-cert=${certs}/client-app.crt`, `--tls-key=${certs}/client-app.key`]
  const root = [...anonymous, '--user=root:secret']
  const REFUSAL = /needs a certificate from the node's --tls-ca, or a login/
  let here: Machine
  let there: Machine

  before(async () => {
    ;({ here, there } = await twoMachines())
    await here.balsa(
      'certs',
      'init',
      `--dir=${certs}`,
      '--node=n1=10.0.0.1',
      '--node=n2=10.0.0.9',
      '--node=n3=10.0.0.1',
      '--client=app',
    )
  })
  afterEach(() => Promise.all([here.stopAll(), there.stopAll()]))
  after(() => Promise.all([here.close(), there.close()]))

  function plain(id = 'n1') {
    const [host, port] = [id === 'n2' ? '10.0.0.9' : '10.0.0.1', id === 'n3' ? 3 : 1]
    const data = join(temporaryDirectory(), id)
    const ports = [`--listen=${host}:700${port}`, `--peer-listen=${host}:800${port}`]
    return { data, flags: [`--id=${id}`, `--data=${data}`, ...ports, '--min-free-bytes=0'] }
  }

  function secure(id = 'n1') {
    const { data, flags } = plain(id)
    const tls = ['tls', 'peer-tls'].flatMap((port) => [
      `--${port}-cert=${certs}/${id}.crt`,
      `--${port}-key=${certs}/${id}.key`,
      `--${port}-ca=${ca}`,
    ])
    return { data, flags: [...flags, ...tls] }
  }

  const says = (started: Started, pattern: RegExp) =>
    until(String(pattern), () => pattern.test(started.output), { evidence: () => `\n${started.output}` })

  async function serve(flags: string[], client = anonymous): Promise<Started> {
    const node = here.start('serve', ...flags)
    await says(node, /the node is up/)
    await until('the node', () => here.balsa(...client, 'health').catch(() => undefined))
    return node
  }

  async function stop(node: Started): Promise<void> {
    node.child.kill()
    assert.equal(await node.exitCode, 0)
  }

  async function enableAccessControl(): Promise<void> {
    await here.balsa(...anonymous, 'user', 'add', 'root', 'secret')
    await here.balsa(...anonymous, 'auth', 'enable')
  }

  it('does not start without TLS, and creates nothing', async () => {
    const { data, flags } = plain()
    for (const command of ['serve', 'init']) {
      const node = here.start(command, ...flags)
      assert.equal(await node.exitCode, 2)
      assert.match(node.output, /--peer-tls-cert.*BALSA_INSECURE=on/s)
    }
    assert.equal(existsSync(data), false)
  })

  it('serves everyone with --insecure, until access control is on', async () => {
    const client = ['--endpoints=10.0.0.1:7001']
    await serve([...plain().flags, '--insecure', '--bootstrap'], client)
    await there.balsa(...client, 'user', 'add', 'root', 'secret')
    await there.balsa(...client, 'auth', 'enable')
    await assert.rejects(there.balsa(...client, 'get', 'a'), /authentication required/)
  })

  it('requires a certificate with --tls-client-auth, even with --insecure', async () => {
    await serve([...secure().flags, '--insecure', '--bootstrap', '--tls-client-auth'], certified)
    await assert.rejects(there.balsa(...anonymous, 'get', 'a'), /requires a client certificate/)
  })

  it('serves only probes to another machine without a certificate or a login', async () => {
    await serve([...secure().flags, '--bootstrap'])
    await here.balsa(...anonymous, 'put', 'a', 'local')
    assert.equal(await there.balsa(...certified, 'get', 'a'), 'local\n')
    await assert.rejects(there.balsa(...anonymous, 'get', 'a'), REFUSAL)
    await there.balsa(...anonymous, 'health')
    await there.balsa(...anonymous, 'status')
    const caller = there.startScript('call-everything.ts', '10.0.0.1:7001', ca)
    assert.equal(await caller.exitCode, 0, caller.output)
    assert.deepEqual(caller.output.trim().split('\n').sort(), [
      '/balsa.v1.Cluster/Status',
      '/grpc.health.v1.Health/Check',
      '/health',
      '/livez',
      '/metrics',
      '/readyz',
      '/version',
    ])
  })

  it('serves a login while access control is on, and ends its streams when that is turned off', async () => {
    await serve([...secure().flags, '--bootstrap'])
    await enableAccessControl()
    await assert.rejects(there.balsa(...anonymous, 'get', 'a'), /authentication required/)
    const watch = there.start(...root, 'watch', 'a')
    await until(
      'the watch',
      async () => (await there.balsa(...root, 'put', 'a', 'first'), /first/.test(watch.output)),
    )
    await there.balsa(...root, 'auth', 'disable')
    assert.notEqual(await watch.exitCode, 0)
    assert.match(watch.output, REFUSAL)
    await assert.rejects(there.balsa(...root, 'get', 'a'), REFUSAL)
  })

  it('stores no write of a stranger that is in progress when access control is turned off', async () => {
    await serve([...secure().flags, '--bootstrap'])
    await says(here.start('serve', ...secure('n3').flags, '--join=10.0.0.1:7001'), /this node is now a voter/)
    await here.balsa(...certified, 'user', 'add', 'root', 'secret')
    await here.balsa(...certified, 'auth', 'enable')
    const strangers = ['10.0.0.1:7001', '10.0.0.1:7003'].map((address) =>
      there.startScript('write-anonymously.ts', address, ca),
    )
    for (const stranger of strangers) await says(stranger, /writing/)
    await here.balsa(...root, 'auth', 'disable')
    for (const stranger of strangers) assert.equal(await stranger.exitCode, 0, stranger.output)
    assert.equal(await here.balsa(...certified, 'count', ''), '0\n')
  })

  it('lets a node join with its certificate, but not if that counts for nothing', async () => {
    const first = secure()
    const withoutCa = first.flags.filter((flag) => !flag.startsWith('--tls-ca'))
    const node = await serve([...withoutCa, '--bootstrap'])
    const joining = ['serve', ...secure('n2').flags, '--join=10.0.0.1:7001']
    const refused = there.start(...joining)
    assert.equal(await refused.exitCode, 2)
    assert.match(refused.output, REFUSAL)
    await stop(node)
    await serve(first.flags)
    await says(there.start(...joining), /this node is now a voter/)
  })

  describe('after an earlier release', () => {
    /** Such a release adds its start, and keeps the rest of the file. */
    async function ranLastOn(data: string, node: Started): Promise<void> {
      await stop(node)
      const file = join(data, STARTS_FILE)
      const content = decodeChecked(readFileSync(file)) as { own: { count: number }[] }
      const last = content.own.at(-1)!
      writeFileSync(
        file,
        encodeChecked({ ...content, own: [...content.own, { ...last, count: last.count + 1 }] }),
      )
    }

    it('does not start if it would refuse the callers of that release', async () => {
      const { data, flags } = secure()
      await ranLastOn(data, await serve([...flags, '--bootstrap']))
      for (let attempt = 0; attempt < 2; attempt++) {
        const node = here.start('serve', ...flags)
        assert.equal(await node.exitCode, 2)
        assert.match(node.output, /An earlier release.*BALSA_INSECURE=on/s)
      }
      const upgraded = await serve([...flags, '--insecure'])
      await there.balsa(...anonymous, 'put', 'a', 'remote')
      await stop(upgraded)
      await serve(flags)
      await assert.rejects(there.balsa(...anonymous, 'get', 'a'), REFUSAL)
    })

    it('starts if that release required a certificate or a login too', async () => {
      const { data, flags } = secure()
      await ranLastOn(data, await serve([...flags, '--bootstrap']))
      const node = await serve([...flags, '--tls-client-auth'], certified)
      await here.balsa(...certified, 'user', 'add', 'root', 'secret')
      await here.balsa(...certified, 'auth', 'enable')
      await ranLastOn(data, node)
      await serve(flags)
      await there.balsa(...root, 'put', 'a', 'remote')
    })
  })

  describe('with an empty directory', () => {
    it('founds a cluster after `balsa init`, and not again when it has lost its data', async () => {
      const { data, flags } = secure()
      assert.match(await here.balsa('init', ...flags), /a founder of the cluster "balsa" of n1/)
      await stop(await serve(flags))
      await assert.rejects(here.balsa('init', ...flags), /exit code 7\n.*already belongs to a node/s)
      rmSync(data, { recursive: true })
      const node = here.start('serve', ...flags)
      assert.equal(await node.exitCode, 2)
      assert.match(node.output, /is empty.*balsa init/s)
    })

    it('waits with --join, and notices `balsa init`', async () => {
      const cluster = ['--peers=n1=10.0.0.1:8001,n2=10.0.0.9:8001', '--join=10.0.0.1:7001,10.0.0.9:7001']
      const founders = [here, there].map((machine, at) => {
        const flags = [...secure(`n${at + 1}`).flags, ...cluster]
        return { machine, flags, node: machine.start('serve', ...flags) }
      })
      for (const { node } of founders) await says(node, /will not found a new one.*balsa init/)
      for (const { flags, machine } of founders) await machine.balsa('init', ...flags)
      await there.balsa(...certified, '--timeout=30s', 'put', 'a', 'b')
    })
  })
})
