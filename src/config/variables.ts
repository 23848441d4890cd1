export type Environment = Readonly<Record<string, string | undefined>>

/** The consumer of a variable: a node, or a client command. */
type Reader = 'server' | 'client'

/** Flags that exist for both nodes and clients, but refer to different files. */
export const SHARED_FLAGS: readonly string[] = Object.freeze(['tls-ca', 'tls-cert', 'tls-key'])

/**
 * Returns a flag's environment variable: `BALSA_PEER_LISTEN` for `peer-listen`. For `tls-cert`, the name also says
 * whose certificate it is: `BALSA_SERVER_TLS_CERT` or `BALSA_CLIENT_TLS_CERT`.
 */
export function environmentName(flag: string, reader: Reader = 'server'): string {
  return toVariableName(flag.startsWith('tls-') ? `${reader}-${flag}` : flag)
}

/**
 * Returns a variable's legacy name, which still works: `BALSA_TLS_CERT` for both nodes and clients. Undefined if it
 * has none.
 */
export function legacyName(flag: string): string | undefined {
  return flag.startsWith('tls-') ? toVariableName(flag) : undefined
}

/** All variable names that set a flag on a node. */
export function variableNames(flag: string): readonly string[] {
  return [environmentName(flag), legacyName(flag)].filter((name) => name !== undefined)
}

/**
 * Finds the variable that sets a flag. Empty variables count as unset, because Compose files pass unset variables as
 * empty strings. The certificate, key and CA go together: if any of them uses its new name, the legacy names are
 * assumed to be for the other reader.
 */
export function variableOf(
  flag: string,
  env: Environment,
  reader: Reader = 'server',
): { readonly name: string; readonly value: string } | undefined {
  const isSet = (name: string): boolean => (env[name] ?? '') !== ''
  const name = environmentName(flag, reader)
  if (isSet(name)) return { name, value: env[name]! }
  const legacy = legacyName(flag)
  if (legacy === undefined || !isSet(legacy)) return undefined
  if (SHARED_FLAGS.includes(flag) && SHARED_FLAGS.some((other) => isSet(environmentName(other, reader))))
    return undefined
  return { name: legacy, value: env[legacy]! }
}

function toVariableName(flag: string): string {
  return `BALSA_${flag.toUpperCase().replaceAll('-', '_')}`
}
