import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { type ImmediateLogin, loginHeaders } from '../client/access/credentials.ts'
import { callRuntime } from '../client/network/cluster-call.ts'
import { grpcConnector } from '../client/network/grpc-connector.ts'
import { systemClock } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { IDENTITY_FILE } from '../storage/identity.ts'
import { loadJoinCredentials } from './certificates.ts'
import { Joiner } from './joiner.ts'
import { peerStackOf } from './peer-stack.ts'
import type { JoinCaller } from './repair-login.ts'

/**
 * Creates the joiner of a node with `--join`, with a real clock and network.
 *
 * @param login a user with the root role, if access control is on
 */
export async function openJoiner(
  config: NodeConfig,
  login: ImmediateLogin | undefined,
  logger: Logger,
): Promise<{ readonly joiner: Joiner; readonly caller: JoinCaller; close(): void }> {
  const headers = loginHeaders(login)
  const credentials = await loadJoinCredentials(config, { clock: systemClock(), logger })
  const stack = peerStackOf(config)?.client
  const connector = grpcConnector(credentials, headers, undefined, stack)
  const anonymous = grpcConnector(credentials, undefined, undefined, stack)
  const clock = systemClock({ keepAlive: true })
  const hasIdentity = (): boolean => existsSync(join(config.dataDir, IDENTITY_FILE))
  const hasLogin = login !== undefined
  const joiner = new Joiner(config, {
    ...callRuntime(anonymous, clock),
    connector,
    hasIdentity,
    hasLogin,
    logger,
  })
  return {
    joiner,
    caller: () => ({
      authorization: headers.authorization,
      // Without --tls-ca, nodes do not ask for a client certificate.
      peerName: config.tlsCa === undefined ? undefined : credentials?.commonName,
    }),
    close() {
      joiner.stop()
      credentials?.close()
    },
  }
}
