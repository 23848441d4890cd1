import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { chmodSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import type { ClusterStatus } from '../../src/index.ts'
import { balsaOk } from '../cli/support/balsa.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const execute = promisify(execFile)
const ROOT = join(import.meta.dirname, '../..')
const IDS = ['n1', 'n2', 'n3']
const NETWORK = 'balsa-hosts'

async function docker(args: readonly string[], env: Record<string, string> = {}): Promise<string> {
  const options = { env: { ...process.env, ...env }, maxBuffer: 64 * 1024 * 1024 }
  return (await execute('docker', args, options)).stdout.trim()
}

/** Each machine is an idle container, whose network the node uses in place of the host's. */
describe('deploy/compose on three machines', () => {
  const dir = temporaryDirectory()
  const certs = join(dir, 'certs')
  const override = join(dir, 'override.yaml')
  const hosts = new Map<string, string>()
  const machineOf = (id: string): string => `${NETWORK}-${id}`

  const compose = (id: string, args: string, env: Record<string, string> = {}): Promise<string> => {
    const files = [join(ROOT, 'deploy/compose/compose.yaml'), override].map((file) => `--file=${file}`)
    return docker(['compose', `--project-name=${machineOf(id)}`, ...files, ...args.split(' ')], {
      BALSA_ID: id,
      BALSA_HOST: hosts.get(id)!,
      BALSA_PEERS: IDS.map((each) => `${each}=${hosts.get(each)}:8001`).join(),
      BALSA_CERTS: certs,
      BALSA_INSECURE: 'off',
      ...env,
    })
  }
  const onAll = (args: string, env?: Record<string, string>) =>
    Promise.all(IDS.map((id) => compose(id, args, env)))
  const removeNodes = () => onAll('down --volumes --timeout=1')

  /** Runs `balsa` on a fourth machine. */
  const elsewhere = (...args: string[]): Promise<string> => {
    const endpoints = `--endpoints=${IDS.map((id) => `${hosts.get(id)}:7001`).join()}`
    const options = ['--rm', `--network=${NETWORK}`, `--volume=${certs}:/certs:ro`]
    return docker(['run', ...options, 'balsa', endpoints, '--timeout=20s', ...args])
  }
  const ca = '--tls-ca=/certs/ca.crt'
  const asRoot = [ca, '--tls-cert=/certs/client-root.crt', '--tls-key=/certs/client-root.key']

  before(async () => {
    await docker(['build', '--tag', 'balsa', ROOT])
    await docker(['network', 'create', NETWORK])
    for (const id of IDS) {
      const options = ['--detach', '--no-healthcheck', `--name=${machineOf(id)}`, `--network=${NETWORK}`]
      await docker(['run', ...options, '--entrypoint=sleep', 'balsa', 'infinity'])
      const format = '--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'
      hosts.set(id, await docker(['inspect', format, machineOf(id)]))
    }
    writeFileSync(override, `services: { node: { network_mode: "container:${machineOf('${BALSA_ID}')}" } }`)
    const nodes = IDS.map((id) => `--node=${id}=${hosts.get(id)}`)
    await balsaOk('certs', 'init', `--dir=${certs}`, ...nodes, '--client=root')
    // Only root could give them to the image's user.
    for (const name of ['.', ...readdirSync(certs)]) chmodSync(join(certs, name), 0o755)
  })
  after(async () => {
    await removeNodes()
    await docker(['rm', '--force', '--volumes', ...IDS.map(machineOf)])
    await docker(['network', 'rm', NETWORK])
  })

  it('forms one cluster, which serves other machines only with a certificate', async () => {
    await onAll('run --rm node init')
    await onAll('up --detach --wait')
    await elsewhere(...asRoot, 'put', 'greeting', 'hello')
    await assert.rejects(elsewhere(ca, 'get', 'greeting'), { stderr: /certificate/ })
    const { nodes } = JSON.parse(await compose('n1', 'exec -T node balsa status --json')) as ClusterStatus
    assert.deepEqual(
      nodes.map(({ id, clientAddress, reachable }) => [id, clientAddress, reachable]),
      IDS.map((id) => [id, `${hosts.get(id)}:7001`, true]),
    )
  })

  it('replaces a node that has lost its volume', async () => {
    await compose('n3', 'down --volumes')
    await compose('n3', 'up --detach', { BALSA_JOIN: `${hosts.get('n1')}:7001` })
    const replace = () => compose('n1', 'exec -T node balsa members replace n3').catch(() => false)
    await until('n3 to be replaced', replace, { timeoutMs: 60_000 })
    assert.equal(await compose('n3', 'exec -T node balsa get greeting'), 'hello')
  })

  it('founds no cluster on empty volumes', async () => {
    await removeNodes()
    await assert.rejects(compose('n1', 'run --rm node'), { code: 2, stderr: /balsa init/ })
  })

  it('runs without TLS only if that is chosen', async () => {
    await assert.rejects(compose('n1', 'up --detach', { BALSA_CERTS: '', BALSA_INSECURE: '' }), {
      stderr: /BALSA_INSECURE/,
    })
    const insecure = { BALSA_CERTS: '', BALSA_INSECURE: 'on' }
    await onAll('run --rm node init', insecure)
    await onAll('up --detach --wait', insecure)
    assert.match(await elsewhere('put', 'greeting', 'hello'), /^OK/)
  })
})
