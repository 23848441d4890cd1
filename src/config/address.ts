import { SettingProblem } from './setting-kinds.ts'

/** A parsed network address. IPv6 hosts have no brackets. */
interface HostPort {
  readonly host: string
  readonly port: number
}

/**
 * Parses `host:port` or `[ipv6]:port`.
 * @param minPort 0 if the OS may pick the port, otherwise 1
 * @throws SettingProblem
 */
export function parseAddress(text: string, minPort: 0 | 1 = 1): HostPort {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9_](?:[A-Za-z0-9._-]*))):(\d{1,5})$/.exec(text.trim())
  const host = match?.[1] ?? match?.[2]
  const port = Number(match?.[3])
  if (host === undefined) {
    throw new SettingProblem(
      `"${text}" is not host:port; use an address such as 127.0.0.1:7001 or [::1]:7001`,
    )
  }
  if (port > 65_535 || port < minPort) {
    throw new SettingProblem(`"${text}" has invalid port ${port}; expected ${minPort} to 65535`)
  }
  return { host, port }
}

/** The inverse of `parseAddress`. */
export function formatAddress({ host, port }: HostPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** Returns the advertised address, with port 0 replaced by the port that the OS picked for `bound`. */
export function withPort(advertised: string, bound: string): string {
  const { host, port } = parseAddress(advertised, 0)
  return formatAddress({ host, port: port === 0 ? parseAddress(bound).port : port })
}

/** True for a wildcard host such as 0.0.0.0 or ::, which can be bound but not connected to. */
export function isWildcard(host: string): boolean {
  return /^([0:]+:ffff:)?[0:.]+$/i.test(host)
}

/**
 * The address at which this machine reaches a bound address. Both wildcards accept IPv4, whereas ::1 is missing where
 * IPv6 is turned off, as in many containers.
 */
export function localAddressOf(bound: string): string {
  const { host, port } = parseAddress(bound)
  return isWildcard(host) ? `127.0.0.1:${port}` : bound
}

/** True if only this machine can reach a bound `host:port`. Other names may resolve differently at the next start. */
export function isLoopback(address: string): boolean {
  return /^(localhost\.?|(::ffff:)?127(\.\d+){3}|[0:]*:0*1)$/i.test(parseAddress(address, 0).host)
}
