import { SettingProblem } from './setting-kinds.ts'

/** The parts of a network address. An IPv6 host is without its brackets. */
interface HostPort {
  readonly host: string
  readonly port: number
}

/**
 * Reads `host:port` or `[ipv6]:port`.
 * @param lowestPort 0 if the system may choose the port, else 1
 * @throws SettingProblem
 */
export function parseAddress(text: string, lowestPort: 0 | 1 = 1): HostPort {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9_](?:[A-Za-z0-9._-]*))):(\d{1,5})$/.exec(text.trim())
  const host = match?.[1] ?? match?.[2]
  const port = Number(match?.[3])
  if (host === undefined) {
    throw new SettingProblem(`"${text}" is not host:port; use an address such as 127.0.0.1:7001 or [::1]:7001`)
  }
  if (port > 65_535 || port < lowestPort) {
    throw new SettingProblem(`"${text}" has invalid port ${port}; expected ${lowestPort} to 65535`)
  }
  return { host, port }
}

/** Writes an address as `parseAddress` reads it. */
export function formatAddress({ host, port }: HostPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** An advertised address. If its port is 0, it gets the one of `bound`, which the system chose. */
export function withPort(advertised: string, bound: string): string {
  const { host, port } = parseAddress(advertised, 0)
  return formatAddress({ host, port: port === 0 ? parseAddress(bound).port : port })
}

/** True for a host that means every address of the machine, such as 0.0.0.0. Others cannot connect to it. */
export function isWildcard(host: string): boolean {
  return /^0+(\.0+)*$/.test(host) || /^[0:]+$/.test(host)
}
