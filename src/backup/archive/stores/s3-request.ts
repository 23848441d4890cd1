import { AbortedError } from '../../../common/errors.ts'
import {
  type HttpOptions,
  type HttpRequest,
  type HttpResponse,
  sendRequest,
} from '../../../outbound/http-request.ts'
import { proxyFor } from '../../../outbound/proxy.ts'
import { s3Unavailable } from './s3-errors.ts'

/** For all responses but objects. The largest is a listing of 1,000 escaped keys of up to 1 KiB. */
const MAX_DOCUMENT_BYTES = 16 * 1024 * 1024

export interface Network extends Pick<HttpOptions, 'ca' | 'signal' | 'idleTimeoutMs'> {
  /** The source of the proxy variables. */
  readonly env: NodeJS.ProcessEnv
}

/**
 * Sends one request to a store or its token service, and adds the remedy to a network error.
 *
 * @param service the kind of server, for messages
 */
export async function callService(
  service: string,
  url: URL,
  request: HttpRequest,
  { env, ...options }: Network,
  maxResponseBytes = MAX_DOCUMENT_BYTES,
): Promise<HttpResponse> {
  const proxy = proxyFor(url, env)
  try {
    return await sendRequest(url, request, { ...options, proxy, maxResponseBytes, keepAlive: true })
  } catch (error) {
    if (options.signal?.aborted) throw new AbortedError('The S3 request was canceled.')
    const { message } = error as Error
    throw s3Unavailable(
      proxy
        ? `${service} at ${url.origin} is unreachable through the proxy ${proxy.origin} (${message}). Check the proxy and NO_PROXY.`
        : `${service} at ${url.origin} is unreachable (${message}). Check the network and AWS_ENDPOINT_URL.`,
    )
  }
}
