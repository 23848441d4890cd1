import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { Writer } from '../cluster/support/writer.ts'
import { ComposeCluster } from './support/compose.ts'

describe('three containers', () => {
  let cluster: ComposeCluster
  before(async () => {
    cluster = await ComposeCluster.up()
  })
  after(() => cluster.down())

  it('serve from the host and from inside, through any node', async () => {
    const client = cluster.client()
    await client.put('greeting', 'hello')
    for (const id of cluster.ids) assert.equal(await cluster.balsa(id, 'get', 'greeting'), 'hello\n')
    await cluster.balsa('n2', 'put', 'inside', 'yes')
    assert.equal((await client.get('inside'))?.text(), 'yes')
  })

  it('run as an unprivileged user, on a read-only file system', async () => {
    const [uid] = (await cluster.compose('exec', '-T', 'n1', 'id', '-u')).split('\n')
    assert.notEqual(uid, '0')
    await assert.rejects(cluster.compose('exec', '-T', 'n1', 'touch', '/app/x'), /[Rr]ead-only/)
  })

  it('come back one by one: `up` after `kill` leaves the others running', async () => {
    const containers = async (format: string, ...ids: string[]): Promise<string> =>
      cluster.docker('inspect', '--format', format, ...ids.map((id) => `balsa-${id}-1`))
    for (const killed of cluster.ids) {
      const others = cluster.ids.filter((id) => id !== killed)
      const before = await containers('{{.Id}} {{.State.StartedAt}}', ...others)
      await cluster.kill(killed)
      await cluster.leader(killed)
      const writer = new Writer(cluster.client(), { prefix: killed, inFlight: 2, pauseMs: 10 })
      try {
        await writer.more(5)
        await cluster.compose('up', '-d')
        await writer.more(5)
      } finally {
        await writer.stop()
      }
      assert.equal(await containers('{{.Id}} {{.State.StartedAt}}', ...others), before)
      assert.deepEqual([writer.failed, writer.unknown], [[], []])
      await writer.verify(cluster.client())
      await cluster.converged()
    }
  })

  it('keep running when another project builds the image', async () => {
    const before = await cluster.compose('ps', '--quiet')
    await cluster.compose('--project-name=balsa-other', 'build')
    await cluster.compose('up', '-d')
    await cluster.compose('--project-name=balsa-other', 'down', '--rmi=local')
    assert.equal(await cluster.compose('ps', '--quiet'), before)
  })

  it('have an image that works for an arbitrary user id in group 0, without HOME', async () => {
    const image = (await cluster.docker('inspect', '--format={{.Image}}', 'balsa-n1-1')).trim()
    const options = [
      '--user=1000660000:0',
      '--read-only',
      '--cap-drop=ALL',
      '--network=none',
      '--env=BALSA_INSECURE=on',
      '--env=BALSA_BOOTSTRAP=on',
      '--entrypoint=env',
    ]
    const command = ['--unset=HOME', 'balsa', 'serve', '--peer-advertise=127.0.0.1:8001']
    const container = (await cluster.docker('run', '--detach', ...options, image, ...command)).trim()
    try {
      await cluster.logged(container, /the node is up/)
      assert.match(await cluster.docker('exec', container, 'balsa', 'put', 'a', 'b'), /^OK/)
      await cluster.docker('exec', container, 'balsa-ready')
    } finally {
      await cluster.docker('rm', '--force', '--volumes', container)
    }
  })

  it('have an image that by itself neither serves without TLS nor founds a cluster', async () => {
    const image = (await cluster.docker('inspect', '--format={{.Image}}', 'balsa-n1-1')).trim()
    const serve = ['run', '--rm', '--network=none', image, 'serve', '--peer-advertise=127.0.0.1:8001']
    await assert.rejects(cluster.docker(...serve), { code: 2, stderr: /--insecure/ })
    await assert.rejects(cluster.docker(...serve.toSpliced(1, 0, '--env=BALSA_INSECURE=on')), {
      code: 2,
      stderr: /balsa init/,
    })
  })

  it('have an image whose hints name its own command', async () => {
    const image = (await cluster.docker('inspect', '--format={{.Image}}', 'balsa-n1-1')).trim()
    const command = ['cluster', 'start', '--nodes=1', '--dir=/data/local']
    const container = (await cluster.docker('run', '--detach', '--network=none', image, ...command)).trim()
    try {
      assert.doesNotMatch(await cluster.logged(container, /balsa put /), /npx/)
    } finally {
      await cluster.docker('rm', '--force', '--volumes', container)
    }
  })

  it('refuse a node started with a different configuration, and continue without it', async () => {
    const client = cluster.client()
    const leader = await cluster.leader()
    const id = cluster.ids.find((id) => id !== leader)!
    await cluster.kill(id)
    // Replace it with a node from another cluster that has the same name and an empty disk.
    const other = ['--env', 'BALSA_CLUSTER_NAME=other', '--env', 'BALSA_DATA=/dev/shm/data']
    const run = ['run', '--detach', '--no-deps', '--use-aliases', ...other, id]
    const stranger = (await cluster.compose(...run)).trim().split('\n').at(-1)!
    try {
      const said = await cluster.logged(stranger, /peer refused/)
      assert.match(said, /start both with the same cluster name and the same list of peers/)
      await client.put('stranger', 'refused')
      await assert.rejects(
        cluster.docker('exec', stranger, 'balsa', 'health', '--endpoints', '127.0.0.1:7001'),
      )
    } finally {
      await cluster.docker('rm', '--force', '--volumes', stranger)
      await cluster.start(id)
    }
    await cluster.converged()
    assert.equal((await client.get('stranger'))?.text(), 'refused')
  })
})
