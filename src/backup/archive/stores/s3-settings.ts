import { readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { devNull, homedir } from 'node:os'
import { join } from 'node:path'
import { InvalidArgumentError } from '../../../common/errors.ts'
import { normalizePem } from '../../../common/pem.ts'
import { encodingOf } from '../../../common/text.ts'
import { loadPackage } from '../../../workarounds/load-package.ts'

export interface S3Settings {
  readonly region: string
  readonly endpoint: URL
  /** Whether the bucket goes into the host name or the path. `auto` is for AWS itself. */
  readonly addressing: 'auto' | 'path' | 'virtual'
  /** The key for server-side encryption. */
  readonly kmsKey: string | undefined
  /** CA certificates to trust instead of the default ones, in PEM format. */
  readonly ca: string | undefined
  readonly profileName: string
  /** All sections of both files. Nested keys are joined by a dot. */
  readonly profiles: Readonly<Record<string, Profile | undefined>>
  readonly files: { readonly filepath: string; readonly configFilepath: string }
}

export type Profile = Readonly<Record<string, string | undefined>>

/**
 * Reads the environment variables and files that the AWS tools use. Makes no network requests, and never includes
 * secrets in errors. The SDK parses the files, but the values are chosen here: its own lookup falls back to Amazon
 * after any error, such as a misspelled profile.
 */
export async function s3Settings(env: NodeJS.ProcessEnv): Promise<S3Settings> {
  const { externalDataInterceptor, parseKnownFiles, partition } = loadPackage('aws')
  ensureHome()
  const config = await readProfileFile(env, env.AWS_CONFIG_FILE, 'config')
  const credentials = await readProfileFile(env, env.AWS_SHARED_CREDENTIALS_FILE, 'credentials')
  // In the credentials file, the SDK skips a profile with a space in its name, so repeat it in the config file.
  const skipped = credentials.text.split(/^(?=\[)/m).filter((section) => /^\[[\w-]+ /.test(section))
  const configText = [config.text, ...skipped.map((section) => section.replace('[', '[profile.'))].join('\n')
  // On its own, the SDK would read each file only once, only as UTF-8, and treat an unreadable one as empty.
  externalDataInterceptor.interceptFile(credentials.path, credentials.text)
  externalDataInterceptor.interceptFile(config.path, configText)
  const files = { configFilepath: config.path, filepath: credentials.path }
  const profiles: S3Settings['profiles'] = await parseKnownFiles(files)
  const profileName = env.AWS_PROFILE || env.AWS_DEFAULT_PROFILE || 'default'
  const profile = profiles[profileName] ?? {}
  const isOn = (key: string): boolean =>
    (env[`AWS_${key.toUpperCase()}`] || profile[key])?.toLowerCase() === 'true'

  const fromEnv = env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL
  const fromServices = servicesEndpoint(profiles, profile.services)
  const configured = isOn('ignore_configured_endpoint_urls')
    ? undefined
    : fromEnv || fromServices || profile['s3.endpoint_url'] || profile.endpoint_url
  if (profileName !== 'default' && !profiles[profileName] && !(configured && env.AWS_ACCESS_KEY_ID)) {
    throw new InvalidArgumentError(
      `The AWS profile "${profileName}" is missing or empty. Check AWS_PROFILE, ${files.configFilepath} and ${files.filepath}.`,
    )
  }

  const region = env.AWS_REGION || env.AWS_DEFAULT_REGION || profile.region || 'us-east-1'
  if (!/^[\w-]+$/.test(region))
    throw new InvalidArgumentError('AWS_REGION must be a region name such as eu-west-1.')
  const service = `s3${isOn('use_fips_endpoint') ? '-fips' : ''}${isOn('use_dualstack_endpoint') ? '.dualstack' : ''}`
  const style = env.AWS_S3_ADDRESSING_STYLE || profile['s3.addressing_style'] || 'auto'
  if (style !== 'auto' && style !== 'path' && style !== 'virtual')
    throw new InvalidArgumentError('The S3 addressing style must be auto, path or virtual.')
  const kmsKey = env.AWS_S3_SSE_KMS_KEY_ID || profile['s3.sse_kms_key_id']
  if (kmsKey && /[^!-~]/.test(kmsKey))
    throw new InvalidArgumentError('AWS_S3_SSE_KMS_KEY_ID must be the ID, ARN or alias of a KMS key.')
  const ca = env.AWS_CA_BUNDLE || profile.ca_bundle
  return {
    region,
    endpoint: endpointOf(configured || `https://${service}.${region}.${partition(region).dnsSuffix}`),
    addressing: configured && style === 'auto' ? 'path' : style,
    kmsKey,
    ca: ca ? normalizePem(await readConfiguredFile(ca)) : undefined,
    profileName,
    profiles,
    files,
  }
}

/** AWS expects the bucket name in the host name, unless its certificate would not match that host. */
export function bucketUrl(
  name: string,
  { endpoint, addressing }: Pick<S3Settings, 'endpoint' | 'addressing'>,
): string {
  const base = endpoint.href.replace(/\/$/, '')
  const isAddress = isIP(endpoint.hostname) !== 0 || endpoint.hostname.startsWith('[')
  const inHost = addressing === 'auto' ? /^[a-z\d-]+$/.test(name) : addressing === 'virtual' && !isAddress
  return inHost ? base.replace('://', `://${name}.`) : `${base}/${name}`
}

function servicesEndpoint(profiles: S3Settings['profiles'], name: string | undefined): string | undefined {
  if (name === undefined) return undefined
  const section = profiles[`services.${name}`]
  if (section !== undefined && section.endpoint_url === undefined) return section['s3.endpoint_url']
  throw new InvalidArgumentError(
    `The AWS profile refers to [services ${name}], which is missing or invalid. It needs "s3 =", followed by an indented endpoint_url.`,
  )
}

function endpointOf(text: string): URL {
  if (/^https?:\/\/[^@?#]+$/.test(text) && URL.canParse(text)) return new URL(text)
  throw new InvalidArgumentError(
    'AWS_ENDPOINT_URL must be a URL such as https://s3.example.com, without a user or password.',
  )
}

/** The SDK throws for a user without a home directory, even if it is given the paths of its files. */
function ensureHome(): void {
  try {
    homedir()
  } catch {
    process.env.HOME = '/nonexistent'
  }
}

async function readProfileFile(
  env: NodeJS.ProcessEnv,
  configured: string | undefined,
  defaultName: string,
): Promise<{ path: string; text: string }> {
  const { getHomeDir } = loadPackage('aws')
  const home = env === process.env ? getHomeDir() : env.HOME
  let path = configured || (home ? join(home, '.aws', defaultName) : devNull)
  if (home && path.startsWith('~/')) path = join(home, path.slice(2))
  // A service may not have access to its home directory.
  const text = configured ? await readConfiguredFile(path) : await readFile(path).then(textOf, () => '')
  return { path, text: normalize(text) }
}

/** Rewrites the spellings that other tools accept and the SDK would silently skip. */
function normalize(text: string): string {
  return text
    .replace(/^[ \t]*\[[ \t]*(.*?)[ \t]*\].*/gm, '[$1]')
    .replace(/^\[(profile|services|sso-session)[ \t]+(["']?)(.+)\2\]/gm, '[$1.$3]')
    .replace(/^([ \t]*\w+)[ \t]*[:=]/gm, (_, key: string) => `${key.toLowerCase()} =`)
    .replace(/^([ \t]*(?:aws_\w+|region|endpoint_url|ca_bundle) =)[ \t]*(["'])(.*)\2[ \t]*$/gm, '$1 $3')
    .replace(/^[ \t]+(aws_\w+ =)/gm, '$1')
}

/** Skips a byte order mark and supports UTF-16. Invalid UTF-8 is tolerated, because it can only appear in comments. */
function textOf(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes) === 'utf-16le' ? 'utf-16le' : 'utf-8').decode(bytes)
}

function readConfiguredFile(path: string): Promise<string> {
  return readFile(path).then(textOf, (cause: NodeJS.ErrnoException) => {
    throw new InvalidArgumentError(
      `Cannot read the file ${path}, which the S3 settings refer to (${cause.code}).`,
      { cause },
    )
  })
}
