import { getSystemErrorMap } from 'node:util'

/** An error from a system call, as Node reports it. */
export interface SystemError extends NodeJS.ErrnoException {
  readonly code: string
  readonly syscall: string
  readonly address?: string
  readonly port?: number
  readonly hostname?: string
}

export function isSystemError(error: unknown): error is SystemError {
  const { code, syscall } = (error ?? {}) as Partial<SystemError>
  return typeof code === 'string' && typeof syscall === 'string'
}

/**
 * Why something failed. For a system error, that is `no such file or directory` instead of Node's message, `ENOENT: no
 * such file or directory, open 'a'`. The caller names the file.
 */
export function reasonOf(error: unknown): string {
  if (!isSystemError(error)) return error instanceof Error ? error.message : String(error)
  const { code, message, syscall } = error
  if (code === 'ENOENT' && syscall.startsWith('spawn')) return 'command not found'
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') return 'cannot resolve the host name'
  if (code === 'EISDIR') return 'is a directory'
  // `getSystemErrorMessage` needs a number, but grpc-js reveals only the code.
  return [...getSystemErrorMap().values()].find(([name]) => name === code)?.[1] ?? message
}

/** Like `reasonOf`, with the code and the address, which help to diagnose a network: `connection refused (ECONNREFUSED 10.0.0.1:7001)`. */
export function describeSocketError(error: Error): string {
  if (!isSystemError(error)) return error.message
  const { address, code, hostname, port } = error
  const place = address === undefined ? hostname : `${address}:${port}`
  const description = `${reasonOf(error)} (${place === undefined ? code : `${code} ${place}`})`
  // Docker removes the name of a stopped container, which looks like a problem with DNS.
  const mayBeContainer = error.syscall === 'getaddrinfo' && hostname?.includes('.') === false
  return mayBeContainer
    ? `${description}; if it is a container, it is stopped or on another network`
    : description
}

/** True if nothing serves an address. A TCP proxy with no node behind it accepts a connection, and then resets it. */
export function isConnectionRefused({ code }: NodeJS.ErrnoException): boolean {
  return code === 'ECONNREFUSED' || code === 'ECONNRESET' || code === 'EPIPE'
}
