import type { ArchiveStatus, SetArchiveRequest } from '../wire/archive.ts'
import { setArchiveMethod } from '../wire/services.ts'
import { PermissionDeniedError } from '../errors.ts'
import { dialTls, type Login, loginHeaders, type TlsOptions, withoutScheme } from './credentials.ts'
import { ask, UnreachedError } from './unary-call.ts'

export type { ArchiveStatus }

interface ArchiveOptions {
  readonly endpoints: readonly string[]
  readonly timeoutMs: number
  readonly tls?: TlsOptions | undefined
  readonly login?: Login | undefined
}

/** Starts, changes or stops the archive. Tries each endpoint, as only the node on this machine may allow it. Rejects like `ask`. */
export async function setArchive(
  request: SetArchiveRequest,
  { endpoints, timeoutMs, tls, login }: ArchiveOptions,
): Promise<ArchiveStatus> {
  const dial = { tls: tls && dialTls(tls), headers: loginHeaders(login), isWrite: true }
  let failure: unknown
  for (const endpoint of endpoints) {
    try {
      return await ask(withoutScheme(endpoint), setArchiveMethod, request, timeoutMs, dial)
    } catch (error) {
      if (error instanceof PermissionDeniedError) failure = error
      else if (error instanceof UnreachedError) failure ??= error
      else throw error
    }
  }
  throw failure
}
