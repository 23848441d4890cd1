import { checkServerIdentity } from 'node:tls'
import type { ChannelCredentials, VerifyOptions } from '@grpc/grpc-js'

/**
 * Credentials for a channel to an IP address. grpc-js would send the address as the TLS server name, which RFC 6066
 * forbids and Node.js refuses. These send no name, and check the certificate against the address.
 *
 * @param address without brackets
 * @param create makes the usual credentials
 */
export function credentialsForAddress(
  address: string,
  create: (options: VerifyOptions) => ChannelCredentials,
): ChannelCredentials {
  const credentials = create({ checkServerIdentity: (_, peer) => checkServerIdentity(address, peer) })
  const createConnector = credentials._createSecureConnector.bind(credentials)
  // The name comes from the target or, with a proxy, from the options.
  credentials._createSecureConnector = (_target, _options, calls) =>
    createConnector({ scheme: 'dns', path: '' }, {}, calls)
  return credentials
}
