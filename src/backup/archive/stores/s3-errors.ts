import { InvalidArgumentError, PermissionDeniedError, UnavailableError } from '../../../common/errors.ts'

/** An error response. Its message may quote the credentials, so it is only searched and never shown. */
export interface S3Failure {
  readonly status: number
  readonly code: string
  readonly message: string
  /** The bucket's region, if the server names it. */
  readonly region: string | undefined
}

/** Codes that come with a 4xx status, although another attempt may succeed. */
const TRANSIENT =
  /Throttl|SlowDown|^(RequestTimeout|OperationAborted|ConditionalRequestConflict|BadDigest|XAmzContentSHA256Mismatch|IncompleteBody|KMS\.(KMSInternal|DependencyTimeout|KeyUnavailable)Exception)$/

/** Whether new credentials may help. Some stores report an expired key as unknown. */
export function rejectsCredentials(code: string): boolean {
  return /^(ExpiredToken|InvalidToken|TokenRefreshRequired|InvalidAccessKeyId|SecurityTokenExpired)/.test(
    code,
  )
}

/**
 * Adds the cause and the fix to a problem. Only an UnavailableError is retried.
 *
 * @param region the region of the request
 */
export function responseError(problem: string, failure: S3Failure, region: string): Error {
  const { status, code, message } = failure
  const invalid = (advice: string): Error => new InvalidArgumentError(`${problem} ${advice}`)
  const denied = (advice: string): Error => new PermissionDeniedError(`${problem} ${advice}`)
  const transient = (advice: string): Error => s3Unavailable(`${problem} ${advice}`)

  if (TRANSIENT.test(code) || status === 408 || status === 429) return transient('Try again later.')
  if (status === 507 || /Quota|StorageFull/i.test(code) || /cap exceeded|quota exceeded/i.test(message))
    return invalid('The store is full or over its quota. Free some space, or raise the quota.')
  if ((status >= 500 && status !== 501) || status === 200) return transient('Try again later.')
  if (code === 'NoSuchUpload') return transient('The upload was aborted or has already completed.')
  if (code === 'NoSuchBucket') return invalid('Create the bucket first.')
  if (code === 'InvalidObjectState')
    return invalid(
      'The object is in an archival storage class. Restore it, and remove the lifecycle rule that moved it.',
    )
  if (/^kms/i.test(code) || /\bkms\b/i.test(message))
    return denied(
      'Check that the KMS key exists, is enabled, and allows kms:GenerateDataKey and kms:Decrypt.',
    )
  if (failure.region !== undefined && failure.region !== region)
    return invalid(`Set AWS_REGION to ${failure.region}.`)
  if (status === 307)
    return transient('The server redirects the request, as AWS does for a new bucket. Check AWS_REGION.')
  if (status < 400)
    return invalid(
      "The server redirects the request. Set AWS_REGION or AWS_ENDPOINT_URL to the bucket's location.",
    )
  if (/SecondLevelDomainForbidden|PathStyleDomainForbidden|VirtualHostDomainRequired/.test(code))
    return invalid('The store expects the bucket in the host name. Set AWS_S3_ADDRESSING_STYLE to virtual.')
  if (code === 'RequestTimeTooSkewed') return denied("Check this machine's clock.")
  if (/object lock|WORM/i.test(message)) return denied("Check the bucket's Object Lock settings.")
  if (code.includes('Expired')) return denied('The credentials have expired. Renew them.')
  if (status === 401 || status === 403 || rejectsCredentials(code))
    return denied('Check the credentials and their permissions on the bucket.')
  if (status === 501) return invalid('The store does not support this request.')
  return invalid('Check the bucket name, AWS_ENDPOINT_URL and AWS_REGION.')
}

/** Returns a server's text only if it is a single word, such as an error code. */
export function safeToken(value: unknown): string | undefined {
  return typeof value === 'string' && /^[\w.:-]{1,64}$/.test(value) ? value : undefined
}

/** A temporary failure of S3 or of the source of its credentials, for which the cluster is not to blame. */
export function s3Unavailable(message: string): UnavailableError {
  return new UnavailableError(message, { diagnosis: 'S3_UNAVAILABLE' })
}
