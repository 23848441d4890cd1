import { subtle } from 'node:crypto'
import http, { type IncomingHttpHeaders } from 'node:http'
import https, { type RequestOptions } from 'node:https'
import { AwsV4Signer } from 'aws4fetch'
import { XMLParser } from 'fast-xml-parser'
import { systemClock, type Clock } from '../../clock.ts'
import { AbortedError, InvalidArgumentError, PermissionDeniedError, UnavailableError } from '../../errors.ts'
import { s3Settings, type S3Settings } from './s3-settings.ts'

export interface S3Options {
  /** The environment variables that configure S3 access. Default: `process.env`. */
  readonly env?: NodeJS.ProcessEnv
  /** Aborts all current and future S3 requests. */
  readonly signal?: AbortSignal
  /** A request fails if nothing is sent or received for this long. */
  readonly idleTimeoutMs?: number
  readonly clock?: Clock
}

export interface S3Request {
  readonly query?: Readonly<Record<string, string>>
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Buffer<ArrayBuffer>
  /** The S3 error codes that the caller handles. */
  readonly expected?: readonly string[]
}

export interface S3Response {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
  /** The error code, if this is an error response. */
  readonly code: string | undefined
}

const IDLE_TIMEOUT_MS = 20_000
const RETRY_DELAYS_MS = [100, 400, 1000]

/** Sends signed requests to a bucket. Retries transient failures, and turns the rest into actionable errors. */
export class S3Bucket {
  readonly #name: string
  readonly #options: S3Options

  constructor(name: string, options: S3Options) {
    this.#name = name
    this.#options = options
  }

  async send(method: string, key: string, request: S3Request = {}): Promise<S3Response> {
    const { clock = systemClock({ keepAlive: true }) } = this.#options
    for (const delayMs of RETRY_DELAYS_MS) {
      try {
        return await this.#sendOnce(method, key, request)
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error
      }
      await new Promise<void>((resolve) => clock.after(delayMs, resolve))
    }
    return this.#sendOnce(method, key, request)
  }

  async #sendOnce(method: string, key: string, request: S3Request): Promise<S3Response> {
    const { env = process.env, signal, idleTimeoutMs = IDLE_TIMEOUT_MS } = this.#options
    const { body = Buffer.alloc(0), query = {}, expected = [] } = request
    // Read on every request, so that rotated credentials take effect without a restart.
    const settings = await s3Settings(env)
    const url = new URL(
      `${bucketUrl(this.#name, settings)}/${key.split('/').map(encodeURIComponent).join('/')}`,
    )
    url.search = String(new URLSearchParams(query)).replaceAll('+', '%20')
    // Lets the server reject a body that was corrupted in transit.
    const sha256 = Buffer.from(await subtle.digest('SHA-256', body)).toString('hex')
    const { credentials, region, ca } = settings
    const headers = { ...request.headers, 'x-amz-content-sha256': sha256 }
    const signed = await new AwsV4Signer({
      ...credentials,
      service: 's3',
      region,
      method,
      url: url.href,
      headers,
    }).sign()
    const options = {
      method,
      headers: Object.fromEntries(signed.headers),
      ca,
      signal,
      timeout: idleTimeoutMs,
    }
    const response = await sendRequest(url, options, body).catch((error: NodeJS.ErrnoException) => {
      if (signal?.aborted) throw new AbortedError('The S3 request was canceled.')
      throw new UnavailableError(
        `S3 at ${url.origin} is unreachable (${error.message || error.code}). Check the network and AWS_ENDPOINT_URL.`,
      )
    })
    if (response.code === undefined || expected.includes(response.code)) return response
    throw responseError(
      `S3 at ${url.origin} returned ${response.code} for ${method} s3://${this.#name}/${key}.`,
      response,
      region,
    )
  }
}

/**
 * Builds a bucket's URL. AWS expects the bucket name in the host name, unless its certificate would not match that
 * host.
 */
export function bucketUrl(
  name: string,
  { endpoint, region }: Pick<S3Settings, 'endpoint' | 'region'>,
): string {
  if (endpoint !== undefined) return `${endpoint.href.replace(/\/$/, '')}/${name}`
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`
  return /^[a-z\d-]+$/.test(name) ? `https://${name}.${host}` : `https://${host}/${name}`
}

/** Parses an XML document with the given root element. Returns undefined for anything else. */
export function parseDocument<T>(body: Buffer, root: string): Partial<T> | undefined {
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

function sendRequest(url: URL, options: RequestOptions, content: Buffer): Promise<S3Response> {
  return new Promise((resolve, reject) => {
    const request = (url.protocol === 'http:' ? http : https).request(url, options, (response) => {
      const { statusCode: status = 0, headers } = response
      response
        .toArray()
        .then((chunks: Buffer[]) => {
          const body = Buffer.concat(chunks)
          // Completing a multipart upload can fail after status 200 has been sent.
          const error =
            status >= 300 || options.method === 'POST'
              ? parseDocument<{ Code: string }>(body, 'Error')
              : undefined
          const code = error || status >= 300 ? (safeToken(error?.Code) ?? `HTTP ${status}`) : undefined
          resolve({ status, headers, body, code })
        })
        .catch(reject)
    })
    request.on('timeout', () => request.destroy(new Error(`no activity for ${options.timeout} ms`)))
    request.on('error', reject).end(content)
  })
}

/** Omits the server's error message, which may quote the credentials. */
function responseError(problem: string, { status, code, headers, body }: S3Response, region: string): Error {
  const bucketRegion = safeToken(
    headers['x-amz-bucket-region'] ?? parseDocument<{ Region: string }>(body, 'Error')?.Region,
  )
  if (status >= 500 || [200, 408, 429].includes(status) || code === 'RequestTimeout')
    return new UnavailableError(`${problem} Try again later.`)
  if (code === 'NoSuchBucket') return new InvalidArgumentError(`${problem} Create the bucket first.`)
  if (bucketRegion !== undefined && bucketRegion !== region)
    return new InvalidArgumentError(`${problem} Set AWS_REGION to ${bucketRegion}.`)
  if (code === 'RequestTimeTooSkewed')
    return new PermissionDeniedError(`${problem} Check this machine's clock.`)
  if (status === 401 || status === 403 || code === 'ExpiredToken' || code === 'InvalidToken')
    return new PermissionDeniedError(`${problem} Check the credentials and their permissions on the bucket.`)
  return new InvalidArgumentError(`${problem} Check the bucket name, AWS_ENDPOINT_URL and AWS_REGION.`)
}

function safeToken(value: unknown): string | undefined {
  return typeof value === 'string' && /^[\w.-]{1,64}$/.test(value) ? value : undefined
}
