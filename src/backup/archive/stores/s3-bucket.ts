import { createHash, getFips } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { systemClock, type Clock, sleep } from '../../../common/clock.ts'
import { UnavailableError } from '../../../common/errors.ts'
import type { HttpResponse } from '../../../outbound/http-request.ts'
import { callService } from './s3-request.ts'
import { CredentialCache, credentialSource } from './s3-credentials.ts'
import { rejectsCredentials, responseError, safeToken, type S3Failure } from './s3-errors.ts'
import { bucketUrl, s3Settings } from './s3-settings.ts'
import { loadPackage } from '../../../workarounds/load-package.ts'

export interface S3Options {
  /**
   * The environment variables that configure S3 access. Default: `process.env`, which is also where the SDK's providers
   * of temporary credentials always look.
   */
  readonly env?: NodeJS.ProcessEnv
  /** Aborts all current and future S3 requests. */
  readonly signal?: AbortSignal
  /** A request fails if nothing is sent or received for this long. */
  readonly idleTimeoutMs?: number
  readonly clock?: Clock
  /** The memory for the concurrent parts of an upload. Default and minimum: one part. */
  readonly uploadBytes?: number | undefined
  /** The same for a download. */
  readonly downloadBytes?: number
}

export interface S3Request {
  readonly query?: Readonly<Record<string, string>>
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array | readonly Uint8Array[]
  /** Whether the request starts a new object, which is when server-side encryption is requested. */
  readonly createsObject?: boolean
  /** Whether the store may work on the request for minutes, in silence. */
  readonly isSlow?: boolean
  /** The S3 error codes that the caller handles. */
  readonly expected?: readonly string[]
}

export interface S3Response extends HttpResponse {
  /** The error code, if this is an error response. */
  readonly code: string | undefined
}

const IDLE_TIMEOUT_MS = 20_000
/** A slow request may be silent for this many idle timeouts: ten minutes. */
const SLOW_FACTOR = 30
const RETRY_DELAYS_MS = [100, 400, 1000]
/** Hashing this much blocks the event loop for about a millisecond. */
const HASH_BYTES = 256 * 1024

/** Sends signed requests to a bucket. Retries transient failures, and turns the rest into actionable errors. */
export class S3Bucket {
  readonly #name: string
  readonly #options: S3Options
  readonly #clock: Clock
  readonly #credentials: CredentialCache

  constructor(name: string, options: S3Options) {
    this.#name = name
    this.#options = options
    this.#clock = options.clock ?? systemClock({ keepAlive: true })
    this.#credentials = new CredentialCache(this.#clock)
  }

  async describe(): Promise<{ endpoint: string; credentials: string }> {
    const { env = process.env } = this.#options
    const settings = await s3Settings(env)
    return {
      endpoint: settings.endpoint.href.replace(/\/$/, ''),
      credentials: credentialSource(env, settings),
    }
  }

  async send(method: string, key: string, request: S3Request = {}): Promise<S3Response> {
    const body = request.body instanceof Uint8Array ? [request.body] : (request.body ?? [])
    const headers = { ...request.headers, ...(await checksumsOf(method, body)) }
    const attempt = (): Promise<S3Response> => this.#sendOnce(method, key, { ...request, headers }, body)
    for (const delayMs of RETRY_DELAYS_MS) {
      try {
        return await attempt()
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error
      }
      await sleep(this.#clock, delayMs)
    }
    return attempt()
  }

  async #sendOnce(
    method: string,
    key: string,
    request: S3Request,
    body: readonly Uint8Array[],
  ): Promise<S3Response> {
    const { env = process.env, signal, idleTimeoutMs = IDLE_TIMEOUT_MS } = this.#options
    const { query = {}, expected = [] } = request
    // Read on every request, so that rotated credentials take effect without a restart.
    const settings = await s3Settings(env)
    const { region, ca, kmsKey } = settings
    const network = { env, ca, signal, idleTimeoutMs }
    const url = new URL(
      `${bucketUrl(this.#name, settings)}/${key.split('/').map(encodeURIComponent).join('/')}`,
    )
    url.search = String(new URLSearchParams(query)).replaceAll('+', '%20')
    const headers: Record<string, string> = { ...request.headers }
    if (request.createsObject && kmsKey) {
      headers['x-amz-server-side-encryption'] = 'aws:kms'
      headers['x-amz-server-side-encryption-aws-kms-key-id'] = kmsKey
    }

    for (let isRenewed = false; ; isRenewed = true) {
      const credentials = await this.#credentials.get(settings, network)
      const { AwsV4Signer } = loadPackage('aws')
      const signer = new AwsV4Signer({
        ...credentials,
        service: 's3',
        region,
        method,
        url: url.href,
        headers,
      })
      const signed = Object.fromEntries((await signer.sign()).headers)
      const response = await callService(
        'S3',
        url,
        { method, headers: signed, body },
        { ...network, idleTimeoutMs: idleTimeoutMs * (request.isSlow ? SLOW_FACTOR : 1) },
        method === 'GET' && key !== '' ? Infinity : undefined,
      )
      const failure = failureOf(method, response)
      if (failure === undefined || expected.includes(failure.code))
        return { ...response, code: failure?.code }
      if (rejectsCredentials(failure.code) && !isRenewed) {
        this.#credentials.reject(credentials)
        continue
      }
      if (failure.status === 403 && !isRenewed && this.#credentials.suspect(credentials)) continue
      const problem = `S3 at ${url.origin} returned ${failure.code} for ${method} s3://${this.#name}/${key}.`
      throw responseError(problem, failure, region)
    }
  }
}

/** Parses an XML document with the given root element. Returns undefined for anything else. */
export function parseDocument<T>(body: Buffer, root: string): Partial<T> | undefined {
  const { XMLParser } = loadPackage('aws')
  const isArray = (name: string): boolean => name === 'Contents' || name === 'CommonPrefixes'
  try {
    const parser = new XMLParser({
      parseTagValue: false,
      // A key or token may start or end with a space.
      trimValues: false,
      // Without this, numeric references such as &#39; are not decoded.
      htmlEntities: true,
      isArray,
      stopNodes: ['*.ETag'],
    })
    return (parser.parse(body) as Record<string, T>)[root]
  } catch {
    return undefined
  }
}

/**
 * Lets the server reject a body that was corrupted in transit. Object Lock needs a checksum besides the signature's,
 * and Content-MD5 is the only one that all stores accept. Node has no MD5 in FIPS mode.
 */
async function checksumsOf(method: string, body: readonly Uint8Array[]): Promise<Record<string, string>> {
  const sha256 = createHash('sha256')
  const md5 = method === 'PUT' && !getFips() ? createHash('md5') : undefined
  let sinceYield = 0
  for (const chunk of body) {
    for (let offset = 0; offset < chunk.length; offset += HASH_BYTES) {
      const slice = chunk.subarray(offset, offset + HASH_BYTES)
      sha256.update(slice)
      md5?.update(slice)
      sinceYield += slice.length
      if (sinceYield >= HASH_BYTES) sinceYield = await setImmediate(0)
    }
  }
  return { 'x-amz-content-sha256': sha256.digest('hex'), ...(md5 && { 'content-md5': md5.digest('base64') }) }
}

function failureOf(method: string, { status, headers, body }: HttpResponse): S3Failure | undefined {
  // Completing a multipart upload can fail after status 200 has been sent.
  if (status < 300 && method !== 'POST') return undefined
  const error = parseDocument<Record<'Code' | 'Message' | 'Region', unknown>>(body, 'Error')
  if (status < 300 && !error) return undefined
  return {
    status,
    code: safeToken(error?.Code) ?? `HTTP ${status}`,
    message: typeof error?.Message === 'string' ? error.Message : '',
    region: safeToken(headers['x-amz-bucket-region'] ?? error?.Region),
  }
}
