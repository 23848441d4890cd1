import { BalsaClient } from '../../src/index.ts'
import { CLI, TestCluster, type TestNode } from '../../test/support/cluster.ts'
import { run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { Authority, writeFiles } from '../../test/support/tls/authority.ts'
import { blocksUnder } from './manual.ts'
import type { Variables } from './program.ts'

/** Three nodes with access control, and with TLS as `npm start -- --tls` sets it up. */
export interface SecureCluster extends AsyncDisposable {
  /** The endpoints, the certificates and the token of a user who has access only to `examples/`. */
  readonly env: Variables
  /** The library, as the same user. */
  readonly client: BalsaClient
  readonly ids: readonly string[]
  /** Sends SIGKILL to a node, and restarts it once the others have a leader. */
  kill(id: string): Promise<void>
  killLeader(): Promise<void>
  /** Stops a node with SIGSTOP, until the result is disposed. */
  pause(id: string): Disposable
}

export async function startSecureCluster(): Promise<SecureCluster> {
  const authority = await Authority.create()
  const dir = temporaryDirectory()
  const node = await writeFiles(dir, 'node', await authority.issue('node'), authority.ca)
  // The certificate names no user, so only the token grants access.
  const tls = await writeFiles(
    dir,
    'client',
    await authority.issue('nobody', { use: 'client' }),
    authority.ca,
  )
  const flags = {
    '--tls-cert': node.cert,
    '--tls-key': node.key,
    '--tls-ca': node.ca,
    '--tls-client-auth': 'on',
  }
  const cluster = await TestCluster.start({ tls, flags })
  const endpoints = cluster.nodes.map(({ clientAddress }) => clientAddress)
  const env = {
    BALSA_ENDPOINTS: endpoints.join(','),
    BALSA_CLIENT_TLS_CA: tls.ca,
    BALSA_CLIENT_TLS_CERT: tls.cert,
    BALSA_CLIENT_TLS_KEY: tls.key,
  }
  const token = await enableAccessControl(env)
  const client = new BalsaClient({ endpoints, tls, login: { token }, timeoutMs: 60_000 })
  return {
    env: { ...env, BALSA_TOKEN: token },
    client,
    ids: cluster.nodes.map(({ id }) => id),
    kill: (id) => killAndRestart(cluster, cluster.node(id)),
    killLeader: async () => killAndRestart(cluster, await cluster.leader()),
    pause(id) {
      cluster.node(id).signal('SIGSTOP')
      return { [Symbol.dispose]: () => cluster.node(id).signal('SIGCONT') }
    },
    async [Symbol.asyncDispose]() {
      await client.close()
      await cluster[Symbol.asyncDispose]()
    },
  }
}

async function killAndRestart(cluster: TestCluster, node: TestNode): Promise<void> {
  await node.kill()
  await cluster.leader()
  node.start()
  await cluster.restarted(node)
}

/** Runs the manual's commands, and returns the token that they export. */
async function enableAccessControl(env: Variables): Promise<string> {
  const script = [
    'balsa() { "$NODE" "$CLI" "$@"; }',
    ...blocksUnder('Try the examples'),
    'echo "$BALSA_TOKEN"',
  ]
  const options = { env: { ...env, NODE: process.execPath, CLI }, timeoutMs: 120_000 }
  const output = await run('bash', ['-euc', script.join('\n')], options)
  return output.split('\n').at(-2)!
}
