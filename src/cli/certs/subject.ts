import { isIP } from 'node:net'
import { SettingProblem } from '../../config/setting-kinds.ts'
import { SETTINGS } from '../../config/settings.ts'

/** The owner of a certificate. */
export interface Subject {
  readonly kind: 'node' | 'client'
  /** The node id or client name. */
  readonly name: string
  /** The host names and IP addresses at which the node is reachable. Empty for a client. */
  readonly hosts: readonly string[]
}

/** The loopback names and addresses. */
const LOCALHOST = ['localhost', '127.0.0.1', '::1'] as const

/** A DNS name. Its first label may be the wildcard `*`, which matches any single label. */
const HOST_PATTERN =
  /^(?:\*\.)?[A-Za-z0-9_](?:[A-Za-z0-9_-]*[A-Za-z0-9_])?(?:\.[A-Za-z0-9_](?:[A-Za-z0-9_-]*[A-Za-z0-9_])?)*$/

/** A common name is limited to 64 characters. The characters allowed here are safe in file names. */
const CLIENT_NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$/

/** Prefixes client file names, so that a client can have the same name as a node. */
export const CLIENT_PREFIX = 'client-'

/**
 * Parses `id=host,host`. Without hosts, the node is reachable only on its own machine. `localhost` stands for all
 * loopback names and addresses. Throws a SettingProblem.
 */
export function parseNode(text: string): Subject {
  const [id, ...rest] = text.split('=')
  const name = SETTINGS.id.parse(id!.trim())
  if (name === 'ca' || name.startsWith(CLIENT_PREFIX))
    throw new SettingProblem(
      `the file names for node "${name}" would conflict with those of the CA or a client; choose another id`,
    )
  const rawHosts = rest.join('=').split(',')
  const hosts = rawHosts
    .map((host) => normalizeHost(host.trim().replace(/^\[(.*)\]$/, '$1')))
    .filter((host) => host !== '')
  const invalid = hosts.find((host) => isIP(host) === 0 && !HOST_PATTERN.test(host))
  if (invalid !== undefined)
    throw new SettingProblem(
      `"${invalid}" is not a valid host; use names or IP addresses without a port, such as ${name}=db1.example.org,localhost`,
    )
  const all =
    hosts.length === 0 ? LOCALHOST : hosts.flatMap((host) => (host === 'localhost' ? LOCALHOST : host))
  return { kind: 'node', name, hosts: [...new Set(all)].filter((host) => host !== normalizeHost(name)) }
}

/** Normalizes a host: lowercase, with an IPv6 address in its shortest form. */
export function normalizeHost(host: string): string {
  return isIP(host) === 6 ? new URL(`http://[${host}]`).hostname.slice(1, -1) : host.toLowerCase()
}

/** Parses a client name. Throws a SettingProblem. */
export function parseClient(text: string): Subject {
  if (!CLIENT_NAME_PATTERN.test(text))
    throw new SettingProblem(
      `"${text}" is not a valid client name; use up to 64 letters, digits, dots, dashes, underscores and @, such as app`,
    )
  return { kind: 'client', name: text, hosts: [] }
}
