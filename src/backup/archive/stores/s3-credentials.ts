import { readFile } from 'node:fs/promises'
import { timeOfDay, type Clock } from '../../../common/clock.ts'
import { AbortedError, PermissionDeniedError } from '../../../common/errors.ts'
import { callService, type Network } from './s3-request.ts'
import { s3Unavailable, safeToken } from './s3-errors.ts'
import type { Profile, S3Settings } from './s3-settings.ts'
import { loadPackage } from '../../../workarounds/load-package.ts'

export interface Credentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

type Source = 'environment' | `profile ${string}` | 'web identity' | 'container' | 'instance role'

interface Entry {
  readonly credentials: Credentials
  /** From this time on, requests start a renewal in the background. */
  renewAt: number
  /** From this time on, they wait for it. */
  readonly staleAt: number
}

const RENEW_AHEAD_MS = 300_000
const STALE_AHEAD_MS = 30_000
const RENEW_RETRY_MS = 10_000
/** Bounds the wait for a `credential_process`, which the SDK does not. */
const FETCH_TIMEOUT_MS = 60_000

const PROFILE_KEYS =
  /^(aws_access_key_id|role_arn|credential_(process|source)|web_identity_token_file|sso_\w+|login_session)$/

/**
 * Picks the first source that is configured. Unlike in the SDK's default chain, keys in variables win over
 * AWS_PROFILE, and a source that fails is never replaced by the next one, which would be another identity.
 */
export function credentialSource(env: NodeJS.ProcessEnv, { profiles, profileName }: S3Settings): Source {
  if (env.AWS_ACCESS_KEY_ID) return 'environment'
  if (Object.keys(profiles[profileName] ?? {}).some((key) => PROFILE_KEYS.test(key)))
    return `profile ${profileName}`
  if (env.AWS_WEB_IDENTITY_TOKEN_FILE) return 'web identity'
  if (env.AWS_CONTAINER_CREDENTIALS_RELATIVE_URI || env.AWS_CONTAINER_CREDENTIALS_FULL_URI) return 'container'
  return 'instance role'
}

/** Keeps credentials until they are about to expire, are rejected, or the profiles change. */
export class CredentialCache {
  readonly #clock: Clock
  #profiles = ''
  #suspectedAt = -Infinity
  #entry: Entry | undefined
  #renewal: Promise<Credentials> | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  async get(settings: S3Settings, network: Network): Promise<Credentials> {
    const { env } = network
    if (credentialSource(env, settings) === 'environment')
      return validated(settings, env.AWS_ACCESS_KEY_ID, env.AWS_SECRET_ACCESS_KEY, env.AWS_SESSION_TOKEN)
    const profiles = JSON.stringify([settings.profileName, settings.profiles])
    if (profiles !== this.#profiles) this.#entry = this.#renewal = undefined
    this.#profiles = profiles
    const entry = this.#entry
    const now = timeOfDay(this.#clock)
    if (entry === undefined || now >= entry.staleAt) return this.#renew(settings, network)
    if (now >= entry.renewAt) {
      entry.renewAt = now + RENEW_RETRY_MS
      // A failure is reported once the current credentials are stale.
      this.#renew(settings, network).catch(() => {})
    }
    return entry.credentials
  }

  /** Drops credentials that the store has rejected. */
  reject(credentials: Credentials): void {
    if (this.#entry?.credentials === credentials) this.#entry = undefined
  }

  /**
   * Drops credentials that may be the cause of a denial: a revoked session looks like a missing permission. That is more
   * common, so this is rate-limited. Returns true if they were dropped.
   */
  suspect(credentials: Credentials): boolean {
    const now = this.#clock.now()
    if (this.#entry?.credentials !== credentials || now - this.#suspectedAt < RENEW_RETRY_MS) return false
    this.#suspectedAt = now
    this.#entry = undefined
    return true
  }

  #renew(settings: S3Settings, network: Network): Promise<Credentials> {
    if (this.#renewal) return this.#renewal
    const renewal: Promise<Credentials> = withDeadline(fetchCredentials(settings, network), network.signal)
      .then(({ accessKeyId, secretAccessKey, sessionToken, expiration }) => {
        const credentials = validated(settings, accessKeyId, secretAccessKey, sessionToken)
        const expiry = expiration?.getTime() ?? Infinity
        const lifetime = expiry - timeOfDay(this.#clock)
        const renewAt = expiry - Math.min(RENEW_AHEAD_MS, lifetime / 2)
        const staleAt = expiry - Math.min(STALE_AHEAD_MS, lifetime / 4)
        if (this.#renewal === renewal) this.#entry = { credentials, renewAt, staleAt }
        return credentials
      })
      .finally(() => {
        if (this.#renewal === renewal) this.#renewal = undefined
      })
    return (this.#renewal = renewal)
  }
}

/** An HTTP request in the SDK's format. */
interface SdkRequest {
  readonly protocol: string
  readonly hostname: string
  readonly port?: number
  readonly path: string
  readonly query?: Record<string, string | string[] | null>
  readonly method: string
  readonly headers: Record<string, string>
  readonly body?: string | Uint8Array
}

/** Uses a new provider every time, so that the SDK's caches play no part. */
async function fetchCredentials(
  settings: S3Settings,
  network: Network,
): Promise<Credentials & { readonly expiration?: Date }> {
  const sdk = loadPackage('aws')
  const { env } = network
  const { profileName: profile, region, files } = settings
  const source = credentialSource(env, settings)
  const usesMetadata =
    source === 'instance role' ||
    (source === `profile ${profile}` &&
      chainOf(settings).some((it) => it.credential_source === 'Ec2InstanceMetadata'))
  // The SDK takes the service's address from `process.env`, so that can turn it off too.
  const isOff = [env, process.env].some((it) => !/^(false)?$/i.test(it.AWS_EC2_METADATA_DISABLED ?? ''))
  if (usesMetadata && isOff) throw noCredentials(settings)

  // The SDK wraps some errors of its request handler beyond recognition.
  const failures: Error[] = []
  // Gives STS and SSO the same proxy, CAs and timeout as S3. Metadata and container endpoints do not use it.
  const requestHandler = {
    async handle({ protocol, hostname, port, path, query = {}, method, headers, body }: SdkRequest) {
      const url = new URL(`${protocol}//${hostname}${port ? `:${port}` : ''}${path}`)
      url.search = sdk.buildQueryString(query)
      const content = body === undefined ? [] : [typeof body === 'string' ? Buffer.from(body) : body]
      try {
        const response = await callService(
          'The token service',
          url,
          { method, headers, body: content },
          network,
        )
        const { status: statusCode } = response
        if (statusCode >= 500 || statusCode === 429)
          throw s3Unavailable(`The token service at ${url.origin} returned HTTP ${statusCode}.`)
        const fields = response.headers as Record<string, string>
        return { response: new sdk.HttpResponse({ statusCode, headers: fields, body: response.body }) }
      } catch (error) {
        failures.push(error as Error)
        throw error
      }
    },
  }
  const ignore = (): void => {}
  const options = {
    ...files,
    profile,
    // The default logger would write plain text into a node's log.
    logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    clientConfig: { requestHandler, profile },
    parentClientConfig: { requestHandler, profile, region },
  }
  try {
    if (source === 'instance role') return await sdk.fromInstanceMetadata(options)()
    if (source === 'container') {
      // The SDK fails on a token file that ends in a line break.
      const file = env.AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE
      const token = file ? await readFile(file, 'utf8') : env.AWS_CONTAINER_AUTHORIZATION_TOKEN
      return await sdk.fromHttp({
        awsContainerAuthorizationToken: token?.trim() ?? '',
        awsContainerAuthorizationTokenFile: '',
        logger: options.logger,
        maxRetries: 0,
      })()
    }
    if (source === 'web identity') return await sdk.fromTokenFile(options)()
    return await sdk.fromIni(options)()
  } catch (error) {
    throw failures.at(-1) ?? fetchError(source, settings, error as SdkError)
  }
}

/** The selected profile, and those that it reaches through `source_profile`. */
function chainOf({ profiles, profileName }: S3Settings): Profile[] {
  const chain: Profile[] = []
  for (
    let next = profiles[profileName];
    next && !chain.includes(next);
    next = profiles[next.source_profile ?? '']
  )
    chain.push(next)
  return chain
}

type SdkError = NodeJS.ErrnoException & { readonly statusCode?: number }

/** Omits the SDK's message, which may quote a token, a response, or the command line and output of a process. */
function fetchError(source: Source, settings: S3Settings, error: SdkError): Error {
  const status = error.statusCode?.toString() ?? /status: (\d{3})$/.exec(error.message)?.[1]
  const code = safeToken(error.code) ?? /\bE(?:CONN[A-Z]+|NOENT|ACCES)\b/.exec(error.message)?.[0]
  const name = /Provider|^Error$/.test(error.name) ? undefined : safeToken(error.name)
  const reason = code ?? (status && `HTTP ${status}`) ?? name
  const isBusy = /^(5|429)/.test(status ?? '')
  const problem = `Cannot get S3 credentials from the ${source}${reason ? ` (${reason})` : ''}.`
  // Outside EC2, the metadata service is simply unreachable.
  if (source === 'instance role' && !isBusy) return noCredentials(settings, ` ${problem}`)
  const isTransient =
    code === undefined && status !== undefined
      ? isBusy
      : /Throttl|IDPCommunication|Timeout|ECONN/.test(code ?? name ?? '')
  if (isTransient || /Timeout/.test(error.message)) return s3Unavailable(`${problem} Try again later.`)
  const keys = chainOf(settings).flatMap((profile) => Object.keys(profile))
  let advice = `Check it with: aws sts get-caller-identity --profile ${settings.profileName}`
  if (source === 'container') advice = 'Check the AWS_CONTAINER_* variables, and the role of the task or pod.'
  else if (source === 'web identity')
    advice = "Check AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_ARN and the role's trust policy."
  else if (keys.includes('credential_process'))
    advice = 'Its credential_process failed or printed no valid credentials.'
  else if (keys.some((key) => key.startsWith('sso_')))
    advice = `Log in with: aws sso login --profile ${settings.profileName}`
  return new PermissionDeniedError(`${problem} ${advice}`)
}

function noCredentials({ profileName }: S3Settings, detail = ''): Error {
  return new PermissionDeniedError(
    'No S3 credentials found. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ' +
      `add them to the profile "${profileName}" in ~/.aws/credentials, or attach a role.${detail}`,
  )
}

function validated(settings: S3Settings, ...values: (string | undefined)[]): Credentials {
  const [accessKeyId, secretAccessKey, sessionToken] = values.map((value) => value?.trim())
  if (!accessKeyId || !secretAccessKey) throw noCredentials(settings)
  // These two are sent in headers, and an invalid-header error would quote them.
  if (/[^ -~]/.test(accessKeyId + (sessionToken ?? '')))
    throw new PermissionDeniedError(
      'The S3 credentials contain a line break or another invalid character. Remove it.',
    )
  return { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : {}) }
}

function withDeadline<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = (): void => reject(new AbortedError('The S3 request was canceled.'))
    const timeOut = (): void => reject(s3Unavailable('The source of the S3 credentials does not respond.'))
    const timer = setTimeout(timeOut, FETCH_TIMEOUT_MS).unref()
    signal?.addEventListener('abort', cancel)
    if (signal?.aborted) cancel()
    void work.then(resolve, reject).finally(() => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', cancel)
    })
  })
}
