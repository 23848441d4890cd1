import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'ini'
import { InvalidArgumentError, PermissionDeniedError } from '../../errors.ts'
import { encodingOf } from '../../text.ts'

export interface S3Settings {
  readonly credentials: Credentials
  readonly region: string
  /** Undefined for AWS itself. */
  readonly endpoint: URL | undefined
  /** CA certificates to trust instead of the default ones, in PEM format. */
  readonly ca: string | undefined
}

interface Credentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

type Profile = Readonly<Record<string, string | undefined>>

/**
 * Reads the environment variables and files that the AWS tools use. Makes no network requests, and never includes
 * secrets in errors.
 */
export async function s3Settings(env: NodeJS.ProcessEnv): Promise<S3Settings> {
  const name = env.AWS_PROFILE || 'default'
  const read = (path: string | undefined, defaultName: string): Promise<string> | string => {
    if (path) return readConfiguredFile(path)
    // A service may not have access to its home directory.
    return env.HOME ? readFile(join(env.HOME, '.aws', defaultName)).then(textOf, () => '') : ''
  }
  const profile = {
    ...sectionOf(await read(env.AWS_CONFIG_FILE, 'config'), name === 'default' ? name : `profile ${name}`),
    ...sectionOf(await read(env.AWS_SHARED_CREDENTIALS_FILE, 'credentials'), name),
  }
  const region = env.AWS_REGION || env.AWS_DEFAULT_REGION || profile.region || 'us-east-1'
  if (!/^[\w-]+$/.test(region))
    throw new InvalidArgumentError('AWS_REGION must be a region name such as eu-west-1.')
  const endpoint = env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL || profile.endpoint_url
  const ca = env.AWS_CA_BUNDLE || profile.ca_bundle
  return {
    credentials: credentialsOf(env, profile, name),
    region,
    endpoint: endpoint ? endpointOf(endpoint) : undefined,
    ca: ca ? await readConfiguredFile(ca) : undefined,
  }
}

function credentialsOf(env: NodeJS.ProcessEnv, profile: Profile, name: string): Credentials {
  const values = env.AWS_ACCESS_KEY_ID
    ? [env.AWS_ACCESS_KEY_ID, env.AWS_SECRET_ACCESS_KEY, env.AWS_SESSION_TOKEN]
    : [profile.aws_access_key_id, profile.aws_secret_access_key, profile.aws_session_token]
  const [accessKeyId, secretAccessKey, sessionToken] = values.map((value) => value?.trim())
  if (!accessKeyId || !secretAccessKey) {
    throw new PermissionDeniedError(
      'No S3 credentials found. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ' +
        `or add them to the profile "${name}" in ~/.aws/credentials.`,
    )
  }
  // These two are sent in headers, and an invalid-header error would quote them.
  if (/[^ -~]/.test(accessKeyId + (sessionToken ?? '')))
    throw new PermissionDeniedError(
      'The S3 credentials contain a line break or another invalid character. Remove it.',
    )
  return { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : {}) }
}

function endpointOf(text: string): URL {
  if (/^https?:\/\/[^@?#]+$/.test(text) && URL.canParse(text)) return new URL(text)
  throw new InvalidArgumentError(
    'AWS_ENDPOINT_URL must be a URL such as https://s3.example.com, without a user or password.',
  )
}

function sectionOf(text: string, name: string): Profile {
  type Sections = Record<string, unknown> | undefined
  // The parser would treat a # or ; inside a key as the start of a comment.
  const sections = parse(text.replace(/(?<=\S)[#;\\]/g, '\\$&'))
  // It also nests sections at each dot in their names.
  const section = name.split('.').reduce<Sections>((outer, part) => outer?.[part] as Sections, sections)
  return Object.fromEntries(
    Object.entries(section ?? {}).filter((entry): entry is [string, string] => typeof entry[1] === 'string'),
  )
}

/**
 * Skips a byte order mark and supports UTF-16. Invalid UTF-8 is tolerated, because it can only appear in comments.
 */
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
