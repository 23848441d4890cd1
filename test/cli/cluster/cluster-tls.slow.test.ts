import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { realWorld } from '../support/balsa.ts'
import { clusterFile, withLocalWorld } from '../support/local-cluster.ts'

const CLI = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
const TIMES = { BALSA_ELECTION_MS: '300', BALSA_HEARTBEAT_MS: '50' }

/** Runs `balsa` in this process, with real clients and real nodes. */
function balsa(args: readonly string[], env: Record<string, string | undefined> = {}) {
  const self = [process.execPath, CLI] as const
  const world = realWorld({ self, env: { PATH: process.env.PATH, ...env } })
  return { world, exit: world.run(...args) }
}

describe('balsa cluster start --tls', () => {
  it('prints how to connect, rejects other clients, and issues a certificate to a new node', async () => {
    const dir = temporaryDirectory()
    const start = ['cluster', 'start', '--tls', '--nodes', '1', '--base-port', '0', '--dir', dir]
    const cluster = balsa(start, TIMES)
    try {
      const text = await cluster.world.stdout.waitFor(/Ctrl-C to stop/)
      const variables = /^ {2}export (.+)$/m.exec(text)![1]!.split(' ')
      const env = Object.fromEntries(variables.map((variable) => variable.split('=') as [string, string]))
      const endpoints = clusterFile(dir)[0]!.clientAddress
      const put = ['put', 'greeting', 'hello', '--endpoints', endpoints]
      assert.equal(await balsa(put, env).exit, 0)
      const nobody = balsa(['health', '--endpoints', endpoints], {
        BALSA_CLIENT_TLS_CA: env.BALSA_CLIENT_TLS_CA,
      })
      assert.equal(await nobody.exit, 3)
      assert.match(nobody.world.stdout.text, /requires a client certificate, but none was presented/)
      const added = balsa(['cluster', 'add', '--dir', dir])
      assert.equal(await added.exit, 0, added.world.stderr.text)
    } finally {
      cluster.world.signals.emit('SIGTERM')
      await cluster.exit
    }
  })

  it('keeps TLS on later starts, regardless of the client certificates in the environment', () =>
    withLocalWorld(async (local) => {
      const commands: string[] = []
      for (const args of [['--tls'], []]) {
        const { world, exit } = local.start(args, { BALSA_TLS_CERT: 'certificate-of-a-client.crt' })
        await world.stdout.waitFor(/Ctrl-C to stop/)
        assert.ok(world.connections.at(-1)?.tls?.cert)
        commands.push(clusterFile(local.dir)[1]!.restartCommand)
        world.signals.emit('SIGTERM')
        await exit
      }
      for (const command of commands) {
        assert.match(
          command,
          / --tls-cert \S+\/certs\/n2\.crt .* --peer-tls-crl \S+\/ca\.crl --tls-client-auth on$/,
        )
        assert.doesNotMatch(command, /certificate-of-a-client/)
      }
    }))
})
