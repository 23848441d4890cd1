import { readFileSync } from 'node:fs'
import { normalizePem, textOf } from '../../common/pem.ts'

export type Protocol = 'http/protobuf' | 'http/json' | 'grpc'

/** The settings that the SDK does not read from the environment itself. */
export interface TracingSettings {
  readonly protocol: Protocol
  readonly propagators: readonly string[]
  readonly logLevel: string
  /** `ratio` is the share of traces to record, unless `followsParent` leaves that to a caller that sends a trace context. */
  readonly sampling: { readonly ratio: number; readonly followsParent: boolean }
  /** These two have the SDK's names. Undefined stands for its default. */
  readonly batching: Readonly<
    Record<
      'scheduledDelayMillis' | 'exportTimeoutMillis' | 'maxQueueSize' | 'maxExportBatchSize',
      number | undefined
    >
  >
  readonly spanLimits: Readonly<
    Record<'attributeCountLimit' | 'attributeValueLengthLimit', number | undefined>
  >
  /** Texts that must never be logged. */
  readonly secrets: readonly string[]
  /** Undefined without TLS. The SDK would pass the files to OpenSSL as they were saved. */
  readonly tls: TlsSettings | undefined
}

export interface TlsSettings {
  /** The collector's name or IP address, without brackets. */
  readonly host: string
  readonly ca: Buffer | undefined
  readonly cert: Buffer | undefined
  readonly key: Buffer | undefined
}

const PROTOCOLS: readonly Protocol[] = ['http/protobuf', 'http/json', 'grpc']
const PROPAGATORS = ['tracecontext', 'baggage', 'b3', 'b3multi', 'none']
const SAMPLERS = ['always_on', 'always_off', 'traceidratio'].flatMap((name) => [name, `parentbased_${name}`])
const DEFAULT_SAMPLER = 'parentbased_always_on'
const LOG_LEVELS = ['none', 'error', 'warn', 'info', 'debug', 'verbose', 'all']
const BOOLEANS = ['true', 'false']
const PEM_OPTIONS = ['CERTIFICATE', 'CLIENT_CERTIFICATE', 'CLIENT_KEY']

/** Exporters in the specification that a node does not have. Whoever selects one does not want OTLP. */
const OTHER_EXPORTERS = ['zipkin', 'jaeger', 'console', 'logging', 'otlp/stdout']

/** The longest delay that a timer accepts, in milliseconds. */
const MAX_INTEGER = 2 ** 31 - 1

/** Redacting shorter values, such as a tenant number, would garble addresses and status codes. */
const MIN_SECRET_LENGTH = 4

/** The SDK discards all resource attributes if a key or value is longer. */
const MAX_ATTRIBUTE_LENGTH = 255

/**
 * Checks the `OTEL_…` variables as the specification says: names of options are case-insensitive, an empty value counts
 * as unset, and a value that is not understood causes a warning and is ignored. The exporters do this only in part,
 * and read the environment themselves, so `env` is rewritten to what was understood.
 *
 * @returns undefined if tracing is off
 */
export function readOtelVariables(
  env: NodeJS.ProcessEnv,
  warn: (message: string) => void,
): TracingSettings | undefined {
  const variables = new Variables(env, warn)
  if (variables.choice('OTEL_SDK_DISABLED', BOOLEANS) === 'true') return undefined
  for (const name of ['OTEL_CONFIG_FILE', 'OTEL_EXPERIMENTAL_CONFIG_FILE'])
    if (variables.text(name) !== undefined) warn(`ignoring ${name}: configuration files are not supported`)
  const endpointName = otlp('ENDPOINT').find((name) => variables.text(name) !== undefined)
  const exporters = variables.list('OTEL_TRACES_EXPORTER', ['otlp', 'none'], OTHER_EXPORTERS)
  if (!(exporters?.includes('otlp') ?? endpointName !== undefined)) return undefined

  const protocol =
    otlp('PROTOCOL')
      .map((name) => variables.choice(name, PROTOCOLS))
      .find(Boolean) ?? 'http/protobuf'
  const secrets: string[] = []
  if (endpointName !== undefined) {
    const url = urlOf(variables.text(endpointName)!, protocol)
    // Ignoring it would send traces to an address that nobody chose.
    if (url === undefined) {
      warn(`tracing disabled: set ${endpointName} to a URL that starts with http:// or https://`)
      return undefined
    }
    secrets.push(url.password, url.search.slice(1))
  }

  for (const name of otlp('TIMEOUT')) variables.timeout(name)
  for (const name of otlp('COMPRESSION')) variables.choice(name, ['gzip', 'none'])
  for (const name of otlp('INSECURE')) variables.choice(name, BOOLEANS)
  for (const name of PEM_OPTIONS.flatMap(otlp))
    variables.check(name, 'the path of a readable PEM file', isPemFile)
  for (const name of otlp('HEADERS'))
    for (const value of variables.headers(name, protocol)) secrets.push(value, value.split(' ').at(-1)!)
  variables.check(
    'OTEL_RESOURCE_ATTRIBUTES',
    'percent-encoded key=value pairs, separated by commas',
    (text) =>
      entriesOf(text).every(
        (entry) =>
          entry.split('=').length === 2 &&
          pairOf(entry)?.every((part) => part.length <= MAX_ATTRIBUTE_LENGTH),
      ),
  )
  return {
    protocol,
    propagators: variables.list('OTEL_PROPAGATORS', PROPAGATORS) ?? ['tracecontext', 'baggage'],
    logLevel: variables.choice('OTEL_LOG_LEVEL', LOG_LEVELS) ?? 'warn',
    sampling: samplingOf(variables),
    batching: {
      scheduledDelayMillis: variables.integer('OTEL_BSP_SCHEDULE_DELAY', 0),
      exportTimeoutMillis: variables.timeout('OTEL_BSP_EXPORT_TIMEOUT'),
      maxQueueSize: variables.integer('OTEL_BSP_MAX_QUEUE_SIZE', 1),
      maxExportBatchSize: variables.integer('OTEL_BSP_MAX_EXPORT_BATCH_SIZE', 1),
    },
    // A node's spans have no events or links to limit.
    spanLimits: {
      attributeCountLimit: attributeLimit(variables, 'COUNT', 0),
      attributeValueLengthLimit: attributeLimit(variables, 'VALUE_LENGTH', 1),
    },
    secrets: secrets.filter(({ length }) => length >= MIN_SECRET_LENGTH),
    tls: tlsOf(variables, protocol, warn),
  }
}

function samplingOf(variables: Variables): TracingSettings['sampling'] {
  const name = variables.choice('OTEL_TRACES_SAMPLER', SAMPLERS, DEFAULT_SAMPLER) ?? DEFAULT_SAMPLER
  const followsParent = name.startsWith('parentbased_')
  if (!name.endsWith('ratio')) return { ratio: name.endsWith('_on') ? 1 : 0, followsParent }
  const isRatio = (text: string): boolean => Number(text) >= 0 && Number(text) <= 1
  const ratio = variables.check('OTEL_TRACES_SAMPLER_ARG', 'a number from 0 to 1', isRatio, '1')
  return { ratio: Number(ratio ?? 1), followsParent }
}

/** The limit for spans takes precedence over the general one. */
function attributeLimit(variables: Variables, kind: string, min: number): number | undefined {
  const general = variables.integer(`OTEL_ATTRIBUTE_${kind}_LIMIT`, min)
  return variables.integer(`OTEL_SPAN_ATTRIBUTE_${kind}_LIMIT`, min) ?? general
}

function tlsOf(
  variables: Variables,
  protocol: Protocol,
  warn: (message: string) => void,
): TlsSettings | undefined {
  const valueOf = (option: string): string | undefined =>
    otlp(option)
      .map((name) => variables.text(name))
      .find(Boolean)
  const scheme = /^https?(?=:\/\/)/i.exec(valueOf('ENDPOINT') ?? 'http://')?.[0].toLowerCase()
  if (scheme === undefined ? valueOf('INSECURE') === 'true' : scheme === 'http') return undefined
  const [ca, cert, key] = PEM_OPTIONS.map(valueOf).map((path) => (path ? readPem(path) : undefined))
  const host = urlOf(valueOf('ENDPOINT')!, protocol)!.hostname.replace(/^\[(.*)\]$/, '$1')
  if ((cert === undefined) === (key === undefined)) return { host, ca, cert, key }
  warn(
    'using no client certificate: set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY',
  )
  return { host, ca, cert: undefined, key: undefined }
}

/** Warnings never quote a value, because a secret may have been put in the wrong variable. */
class Variables {
  readonly #env: NodeJS.ProcessEnv
  readonly #warn: (message: string) => void

  constructor(env: NodeJS.ProcessEnv, warn: (message: string) => void) {
    this.#env = env
    this.#warn = warn
  }

  text(name: string): string | undefined {
    return this.#env[name]?.trim() || undefined
  }

  /** Returns the value if it is valid. Otherwise unsets the variable. */
  check(
    name: string,
    expected: string,
    isValid: (text: string) => boolean,
    fallback = 'the default',
  ): string | undefined {
    const text = this.text(name)
    if (text !== undefined && isValid(text)) return (this.#env[name] = text)
    if (text !== undefined) this.#warn(`ignoring ${name} and using ${fallback}: expected ${expected}`)
    delete this.#env[name]
    return undefined
  }

  choice<Option extends string>(
    name: string,
    options: readonly Option[],
    fallback?: string,
  ): Option | undefined {
    const option = options.find((each) => each === this.text(name)?.toLowerCase())
    this.check(name, `one of ${options.join(', ')}`, () => option !== undefined, fallback)
    if (option !== undefined) this.#env[name] = option
    return option
  }

  integer(name: string, min: number): number | undefined {
    const isValid = (text: string): boolean => /^\d+$/.test(text) && +text >= min && +text <= MAX_INTEGER
    const text = this.check(name, `an integer from ${min} to ${MAX_INTEGER}`, isValid)
    return text === undefined ? undefined : Number(text)
  }

  /** In milliseconds. 0 means no limit, but not to the SDK. */
  timeout(name: string): number | undefined {
    const ms = this.integer(name, 0)
    if (ms !== 0) return ms
    this.#env[name] = String(MAX_INTEGER)
    return MAX_INTEGER
  }

  /** Returns the entries that are recognized, or undefined if none are. Those in `unsupported` also cause a warning. */
  list(name: string, options: readonly string[], unsupported: readonly string[] = []): string[] | undefined {
    const entries = entriesOf(this.text(name)?.toLowerCase() ?? '')
    if (entries.some((entry) => !options.includes(entry)))
      this.#warn(`ignoring unsupported entries of ${name}: expected ${options.join(', ')}`)
    const known = entries.filter((entry) => options.includes(entry) || unsupported.includes(entry))
    return known.length > 0 ? known : undefined
  }

  /** Removes the headers that cannot be sent. Returns the values of the others. */
  headers(name: string, protocol: Protocol): string[] {
    const entries = entriesOf(this.text(name) ?? '')
    const validKey = protocol === 'grpc' ? /^[\w.-]+(?<!-bin)$/i : /^[\w!#$%&'*+.^`|~-]+$/
    const headers = entries
      .map((entry) => pairOf(entry) ?? (['', ''] as const))
      .filter(([key, value]) => validKey.test(key) && /^[ -~]+$/.test(value))
    if (headers.length < entries.length)
      this.#warn(
        `ignoring invalid entries of ${name}: expected percent-encoded key=value pairs, separated by commas`,
      )
    if (entries.length > 0)
      this.#env[name] = headers.map((header) => header.map(encodeURIComponent).join('=')).join(',')
    return headers.map(([, value]) => value)
  }
}

/** The two variables for an option of the exporter, in order of precedence. */
function otlp(option: string): string[] {
  return [`OTEL_EXPORTER_OTLP_TRACES_${option}`, `OTEL_EXPORTER_OTLP_${option}`]
}

function entriesOf(list: string): string[] {
  return list
    .split(',')
    .map((entry) => entry.trim())
    .filter(Boolean)
}

function pairOf(entry: string): readonly [string, string] | undefined {
  const at = entry.indexOf('=')
  if (at < 1) return undefined
  try {
    return [decodeURIComponent(entry.slice(0, at).trim()), decodeURIComponent(entry.slice(at + 1).trim())]
  } catch {
    return undefined
  }
}

/** gRPC also accepts `host:port`, and Unix sockets. */
function urlOf(endpoint: string, protocol: Protocol): URL | undefined {
  const isGrpc = protocol === 'grpc'
  const url = isGrpc && !endpoint.includes('://') ? `http://${endpoint}` : endpoint
  return (isGrpc ? /^(https?|unix):\/\//i : /^https?:\/\//i).test(url) && URL.canParse(url)
    ? new URL(url)
    : undefined
}

function readPem(path: string): Buffer {
  return Buffer.from(normalizePem(textOf(readFileSync(path))))
}

function isPemFile(path: string): boolean {
  try {
    return readPem(path).includes('-----BEGIN ')
  } catch {
    return false
  }
}
