import { readFileSync } from 'node:fs'
import { usesTls } from '../client/access/credentials.ts'
import type { Clock } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { InvalidArgumentError } from '../common/errors.ts'
import type { SourceAccess, Source } from './source.ts'
import { decodeText } from '../common/text.ts'
import { EtcdSource } from './etcd-source.ts'
import { BalsaSource } from './balsa-source.ts'
import { BalsaClient } from '../client/client.ts'
import { listLimits } from '../client/admin/operator-call.ts'
import { bufferBytes } from '../config/memory-buffers.ts'

/** The scheme of an etcd endpoint. `etcds` uses TLS. */
const ETCD_SCHEME = /^etcds?:\/\//

const QUOTAS_TIMEOUT_MS = 5000

/**
 * Opens the source at a comma-separated list of endpoints. Rejects with InvalidArgumentError if the endpoints or this
 * node's credentials are unusable.
 */
export async function openSource(
  source: string,
  prefix: Uint8Array,
  config: NodeConfig,
  clock: Clock,
): Promise<Source> {
  const { followTlsCa: ca, followTlsCert: cert, followTlsKey: key } = config
  const endpoints = source.split(',')
  const hasTls = (ca ?? cert ?? key) !== undefined || endpoints.some((url) => url.startsWith('etcds://'))
  const access = { endpoints, tls: hasTls ? { ca, cert, key } : undefined, login: loginOf(config) }
  const memoryBytes = bufferBytes('standbyReads', config)
  if (ETCD_SCHEME.test(source))
    return new EtcdSource({ ...access, endpoints: endpoints.map(etcdAddressOf) }, prefix, clock, memoryBytes)
  const tls = access.tls ?? (usesTls(endpoints) ? {} : undefined)
  const quotas = async () =>
    (await listLimits({ ...access, tls, timeoutMs: QUOTAS_TIMEOUT_MS })).quotas.map(({ quota }) => quota)
  const client = new BalsaClient({ ...access, name: 'balsa standby', waitForRateLimit: true })
  return new BalsaSource(client, prefix, clock, quotas, memoryBytes, (access.login ?? cert) !== undefined)
}

function etcdAddressOf(endpoint: string): string {
  const address = endpoint.replace(ETCD_SCHEME, '')
  const port = Number(/^(?:\[[\da-f:.]+\]|[\w.-]+):(\d+)$/i.exec(address)?.[1])
  if (port > 0 && port <= 65_535) return address
  throw new InvalidArgumentError(
    `invalid address ${JSON.stringify(endpoint)}: expected etcd://HOST:PORT,HOST:PORT`,
  )
}

/** False if the file cannot be read. */
export function hasPaddedPassword({ followPasswordFile: file }: NodeConfig): boolean {
  try {
    return file !== undefined && /^\s|\s$/.test(readPassword(file))
  } catch {
    return false
  }
}

/** Only one line break is removed, as by `balsa user add`, so that the same file works for both. */
function readPassword(file: string): string {
  return decodeText(readFileSync(file)).replace(/\r?\n$/, '')
}

function loginOf({ followUser: user, followPasswordFile: file }: NodeConfig): SourceAccess['login'] {
  if (user === undefined && file === undefined) return undefined
  if (user === undefined || file === undefined)
    throw new InvalidArgumentError(
      'start the nodes with both --follow-user and --follow-password-file, or neither',
    )
  try {
    return { user, password: readPassword(file) }
  } catch (cause) {
    throw new InvalidArgumentError(`cannot read --follow-password-file: ${(cause as Error).message}`, {
      cause,
    })
  }
}
