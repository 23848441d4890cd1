import { isIP, SocketAddress } from 'node:net'
import type { Command } from 'commander'
import { DEFAULT_SUBJECT, listLimits, type RateLimit, setLimit } from '../../../client/admin/operator-call.ts'
import { parseBytes } from '../../../config/setting-kinds.ts'
import { formatBytes, formatCount } from '../../../common/format.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { integerParser, withOptionErrors } from '../../input/option-values.ts'
import { createColors, type Cell } from '../../output/terminal.ts'
import { printResult, printTable, withClient, type Call } from '../../with-client.ts'
import { warn } from '../../mistakes.ts'
import type { AccessControl } from '../../../client/access/access-control.ts'
import { formatTable } from '../../output/columns.ts'

const SUBJECT_HELP = "user name, IP address if access control is off, or '*' for each of the others"

interface SetOptions {
  readonly requests?: number
  readonly bytes?: number
  readonly logOnly?: boolean
}

/** `balsa rate-limit`: lists, sets and removes rate limits. */
export function addRateLimit(program: Command, invocation: Invocation): void {
  const parent = program.command('rate-limit').description('limit the requests of a user or address')

  const ls = parent.command('ls').description('list rate limits')
  ls.action(() =>
    withClient(ls, invocation, async (call) => {
      const { rateLimits } = await listLimits(call.options)
      const accessControl = await accessControlOf(call)
      const rows = rateLimits.map((limit) => {
        const problem = whyUnused(limit.subject, accessControl)
        const mode: Cell = problem
          ? { text: `${limit.mode}, but applies to nobody: ${problem}`, color: 'bad' }
          : limit.mode
        return [limit.subject, ...ratesOf(limit), mode]
      })
      const head = ['subject', 'requests/s', 'bytes/s', 'mode']
      const table = formatTable(head, rows, createColors(invocation.context), new Set(head.slice(1, 3)))
      await printTable(call, { rateLimits }, rows.length === 0 ? 'No rate limits are set.' : table)
      return ExitCode.Ok
    }),
  )

  const set = parent
    .command('set')
    .description('set or replace a rate limit, which each node enforces separately')
    .argument('<subject>', SUBJECT_HELP)
    .option('--requests <count>', 'requests per second; 0 is unlimited', integerParser(0))
    .option(
      '--bytes <size>',
      'request and response bytes per second, such as 10MiB; 0 is unlimited',
      (text) => withOptionErrors(() => parseBytes(text, 0, 2 ** 40)),
    )
    .option('--log-only', 'log requests over the limit instead of refusing them')
  set.action(async (text: string, { requests, bytes, logOnly = false }: SetOptions) => {
    const subject = parseSubject(text)
    if (requests === undefined && bytes === undefined)
      throw new UsageError('specify --requests, --bytes or both')
    const rateLimit: RateLimit = {
      subject,
      requestsPerSecond: requests ?? 0,
      bytesPerSecond: bytes ?? 0,
      mode: logOnly ? 'log' : 'enforce',
    }
    await withClient(set, invocation, async (call) => {
      await setLimit({ action: 'setRateLimit', rateLimit }, call.options)
      const [requestRate, byteRate] = ratesOf(rateLimit)
      const rates = `requests/s ${requestRate}, bytes/s ${byteRate}${logOnly ? ', log only' : ''}`
      await printResult(call, rateLimit, `Set the rate limit for ${subject}: ${rates}.${scopeOf(subject)}`)
      const problem = whyUnused(subject, await accessControlOf(call))
      if (problem !== undefined)
        await warn(
          invocation.context,
          `the limit applies to nobody for now: ${problem}. See \`balsa clients\` for users and addresses`,
        )
      return ExitCode.Ok
    })
  })

  const rm = parent.command('rm').description('remove a rate limit').argument('<subject>', SUBJECT_HELP)
  rm.action((subject: string) =>
    withClient(rm, invocation, async (call) => {
      const rateLimit = { subject, requestsPerSecond: 0, bytesPerSecond: 0, mode: 'enforce' } as const
      await setLimit({ action: 'removeRateLimit', rateLimit }, call.options)
      await printResult(call, { subject }, `Removed the rate limit for ${subject}.`)
      return ExitCode.Ok
    }),
  )
}

/** Nodes compare subjects as text, so an address in any other form than theirs would never match. */
function parseSubject(text: string): string {
  if (isIP(text) === 6 && !text.includes('%'))
    return new SocketAddress({ address: text, family: 'ipv6' }).address.replace(/^::ffff:(?=\d+\.)/, '')
  const host = /^\[?(.+?)\]?(?:[:/]\d+)?$/.exec(text)?.[1] ?? ''
  if (isIP(text) === 0 && isIP(host) !== 0)
    throw new UsageError(`a rate limit applies to one IP address, without a port or mask, such as ${host}`)
  return text
}

function ratesOf({ requestsPerSecond, bytesPerSecond }: RateLimit): [string, string] {
  return [
    requestsPerSecond === 0 ? 'unlimited' : formatCount(requestsPerSecond),
    bytesPerSecond === 0 ? 'unlimited' : formatBytes(bytesPerSecond),
  ]
}

function scopeOf(subject: string): string {
  if (subject === DEFAULT_SUBJECT) return ''
  return ` It applies while access control is ${isIP(subject) === 0 ? 'on' : 'off'}.`
}

/** Only used for a hint, so it must neither fail the command nor wait for a limit. */
function accessControlOf({ client }: Call): Promise<AccessControl | undefined> {
  return client.accessControl({ signal: AbortSignal.timeout(1000) }).catch(() => undefined)
}

function whyUnused(subject: string, accessControl: AccessControl | undefined): string | undefined {
  if (accessControl === undefined || subject === DEFAULT_SUBJECT) return undefined
  const isAddress = isIP(subject) !== 0
  if (!accessControl.enabled)
    return isAddress ? undefined : 'access control is off, so clients are limited by IP address'
  if (accessControl.users.some(({ name }) => name === subject)) return undefined
  if (accessControl.issuers?.some(({ name }) => subject.startsWith(`${name}#`))) return undefined
  return isAddress ? 'access control is on, so clients are limited by user' : 'there is no such user'
}
