import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { ChaosRun, openComposeTarget, randomSchedule } from '../../src/tools/chaos/index.ts'
import { BalsaClient } from '../../src/index.ts'
import { ComposeCluster } from './support/compose.ts'

const FILES = ['docker-compose.yaml', 'docker/compose.tls.yaml']
const LOAD_MS = 40_000

describe('three containers with TLS', () => {
  let cluster: ComposeCluster
  before(async () => {
    cluster = await ComposeCluster.up({ files: FILES, hasTls: true })
  })
  after(() => cluster.down())

  it('serve only clients with a certificate, on the host and inside', async () => {
    await cluster.client().put('greeting', 'hello')
    for (const id of cluster.ids) assert.equal(await cluster.balsa(id, 'get', 'greeting'), 'hello\n')
    const { ca } = cluster.tls!
    for (const tls of [undefined, { ca }]) {
      await using stranger = new BalsaClient({ endpoints: cluster.endpoints, timeoutMs: 2000, tls })
      await assert.rejects(stranger.get('greeting'))
    }
  })

  it('cannot read the CA key', () =>
    assert.rejects(cluster.compose('exec', '-T', 'n1', 'cat', '/certs/ca.key'), /Permission denied/))

  it('leave the others running when `up` revives a killed one', async () => {
    const started = () =>
      cluster.docker('inspect', '--format={{.Id}} {{.State.StartedAt}}', 'balsa-n2-1', 'balsa-n3-1')
    const before = await started()
    await cluster.kill('n1')
    await cluster.compose('up', '-d')
    assert.equal(await started(), before)
    await cluster.converged()
  })

  it('lose nothing while nodes are killed and paused, and all certificates are renewed', async () => {
    await using target = await openComposeTarget({ files: cluster.files })
    const { nodes } = target
    const steps = randomSchedule({ seed: 26, nodes, kinds: ['kill', 'pause'], durationMs: LOAD_MS })
    const run = new ChaosRun({ target, name: 'TLS', steps, seed: 26, strict: false, tls: cluster.tls })
    const judged = run.run()
    await cluster.compose('run', '--rm', 'certs', 'balsa certs renew --all --dir /certs')
    const { result } = await judged
    assert.deepEqual(result.problems, [])
    assert.equal(result.verdict, 'ok')
    for (const { certificates } of (await cluster.status()).nodes) assert.equal(certificates?.length, 2)
    const logs = await cluster.compose('logs', 'n1', 'n2', 'n3')
    assert.match(logs, /loaded the new certificate in --peer-tls-cert/)
  })
})
