import type { TLSSocket } from 'node:tls'

/**
 * Drops a socket's list of ALPN protocols after its handshake. Node copies the list into its buffer pool, so each
 * connection would keep 64 KiB alive. Other runtimes have no such field.
 */
export function forgetOfferedProtocols(socket: TLSSocket): void {
  const { _tlsOptions: options } = socket as { _tlsOptions?: { ALPNProtocols?: Buffer | undefined } }
  if (options) options.ALPNProtocols = undefined
}
