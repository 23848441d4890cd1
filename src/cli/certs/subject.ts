import { isIP } from 'node:net'
import { SettingProblem } from '../../config/setting-kinds.ts'
import { SETTINGS } from '../../config/settings.ts'

/** The owner of a certificate. */
export interface Subject {
  readonly kind: 'node' | 'client'
  /** The id of the node, or the name of the client. */
  readonly name: string
  /** The host names and IP addresses at which others reach the node. Empty for a client. */
  readonly hosts: readonly string[]
}

/** The names of a machine for itself. */
const LOCALHOST = ['localhost', '127.0.0.1', '::1'] as const

/** A DNS name. Its first label may be `*`, which stands for any one label. */
const HOST =
  /^(?:\*\.)?[A-Za-z0-9_](?:[A-Za-z0-9_-]*[A-Za-z0-9_])?(?:\.[A-Za-z0-9_](?:[A-Za-z0-9_-]*[A-Za-z0-9_])?)*$/

/** The length of a common name is limited to 64 characters. Those allowed here are safe in the name of a file. */
const CLIENT = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$/

/** Begins the file names of clients, so that a client can have the name of a node. */
export const CLIENT_PREFIX = 'client-'

/**
 * Reads `id=host,host`. Without hosts, the node is reached on its own machine only. `localhost` stands for all names of
 * the own machine. Throws a SettingProblem.
 */
export function parseNode(text: string): Subject {
  const [id, ...rest] = text.split('=')
  const name = SETTINGS.id.parse(id!.trim())
  if (name === 'ca' || name.startsWith(CLIENT_PREFIX))
    throw new SettingProblem(
      `the file names for node "${name}" would conflict with those of the CA or a client; choose another id`,
    )
  const given = rest.join('=').split(',')
  const hosts = given
    .map((host) => plainHost(host.trim().replace(/^\[(.*)\]$/, '$1')))
    .filter((host) => host !== '')
  const wrong = hosts.find((host) => isIP(host) === 0 && !HOST.test(host))
  if (wrong !== undefined)
    throw new SettingProblem(
      `"${wrong}" is not a valid host; use names or IP addresses without a port, such as ${name}=db1.example.org,localhost`,
    )
  const all =
    hosts.length === 0 ? LOCALHOST : hosts.flatMap((host) => (host === 'localhost' ? LOCALHOST : host))
  return { kind: 'node', name, hosts: [...new Set(all)].filter((host) => host !== plainHost(name)) }
}

/** The one way to write a host: in small letters, and an IPv6 address as short as it can be. */
export function plainHost(host: string): string {
  return isIP(host) === 6 ? new URL(`http://[${host}]`).hostname.slice(1, -1) : host.toLowerCase()
}

/** Reads the name of a client. Throws a SettingProblem. */
export function parseClient(text: string): Subject {
  if (!CLIENT.test(text))
    throw new SettingProblem(
      `"${text}" is not a valid client name; use up to 64 letters, digits, dots, dashes, underscores and @, such as app`,
    )
  return { kind: 'client', name: text, hosts: [] }
}
