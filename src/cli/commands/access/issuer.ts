import { existsSync } from 'node:fs'
import { type Command, InvalidArgumentError, Option } from 'commander'
import {
  type IssuerBinding,
  type IssuerChange,
  type IssuerInfo,
  bindingWarning,
} from '../../../client/access/issuers.ts'
import { systemClock } from '../../../common/clock.ts'
import { normalizePem } from '../../../common/pem.ts'
import type { Invocation, CliContext } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { readText } from '../../input/text-input.ts'
import { warn } from '../../mistakes.ts'
import { formatTable } from '../../output/columns.ts'
import { createColors } from '../../output/terminal.ts'
import { type Call, printResult, printTable, withClient } from '../../with-client.ts'
import { explainToken, type TokenReport } from '../../../client/admin/operator-call.ts'
import { escapeLine } from '../../output/escape.ts'

type Rule = IssuerBinding['claims'][number]

interface AddFlags {
  readonly url: string
  readonly audience: string
  readonly jwksUrl?: string
  readonly jwks?: string
  readonly ca?: string
  readonly kubernetes?: boolean
}

/** The name of the API server inside a cluster, which is the usual issuer. kubeadm appends the DNS domain. */
const IN_CLUSTER = /^https:\/\/kubernetes\.default\.svc(\.[\w.-]+)?\/?$/

const NOT_ENFORCED = 'access control is off, so tokens are not checked: see `balsa auth enable`'

const EXPLAIN_TIMEOUT_MS = 10_000

/** `balsa issuer`: trusts the tokens of other systems, and gives them roles. */
export function addIssuer(program: Command, invocation: Invocation): void {
  const { context } = invocation
  const parent = program.command('issuer').description('accept the tokens of Kubernetes or an OIDC provider')
  const change = (command: Command, given: IssuerChange): Promise<void> =>
    withClient(command, invocation, async (call) => {
      const { timeoutMs } = call.options
      await call.client.changeAccessControl(given, { timeoutMs })
      await printResult(call, {}, 'OK')
      const state =
        given.action === 'bind'
          ? await call.client.accessControl({ timeoutMs }).catch(() => undefined)
          : undefined
      if (state?.enabled === false) await warn(context, NOT_ENFORCED)
      return ExitCode.Ok
    })

  const ls = parent.command('ls').alias('list').description('list the issuers and their bindings')
  ls.action(() => withClient(ls, invocation, list))

  const add = parent
    .command('add')
    .description(
      'add an issuer, or replace its settings and keep its bindings; checks that this machine can fetch its keys',
    )
    .argument('<name>', 'its identities are named NAME#SUBJECT')
    .requiredOption('--url <url>', "the tokens' iss claim; by default, the keys are discovered from it")
    .requiredOption('--audience <audience>', "a value that the tokens' aud claim must have")
    .option('--jwks-url <url>', 'fetch the keys from this address instead')
    .option(
      '--jwks <file>',
      'store the keys in this JSON Web Key Set instead; run the command again when they change',
    )
    .option(
      '--kubernetes',
      "get the keys from the nodes' own API server instead (default if that is the URL)",
    )
    .addOption(
      new Option('--ca <file>', "CA of the issuer's servers, as PEM").conflicts(['jwks', 'kubernetes']),
    )
  add.action(async (issuer: string, { url, audience, jwksUrl, ...flags }: AddFlags) => {
    const read = (file: string | undefined) => (file === undefined ? undefined : readText(file, context))
    const [jwks, ca] = [await read(flags.jwks), await read(flags.ca)]
    if (jwks === '' || ca === '') throw new UsageError(`${jwks === '' ? flags.jwks : flags.ca} is empty`)
    const kubernetes = flags.kubernetes ?? (IN_CLUSTER.test(url) && (jwksUrl ?? jwks ?? ca) === undefined)
    await change(add, { action: 'setIssuer', issuer, url, audience, jwksUrl, jwks, ca, kubernetes })
    if (kubernetes || jwks !== undefined) return
    const { fetchKeySet } = await import('../../../config/issuer-key-source.ts')
    const source = { url, jwksUrl: jwksUrl ?? '', jwks: '', ca: normalizePem(ca ?? ''), kubernetes }
    await fetchKeySet(source, systemClock({ keepAlive: true })).catch(({ message }: Error) =>
      warn(
        context,
        `this machine cannot fetch the keys: ${message}. Nodes that cannot will refuse the issuer's tokens`,
      ),
    )
  })

  const rm = parent
    .command('rm')
    .aliases(['remove', 'delete'])
    .description('remove an issuer and its bindings')
  rm.argument('<name>', 'issuer name').action((issuer: string) =>
    change(rm, { action: 'deleteIssuer', issuer }),
  )

  for (const action of ['bind', 'unbind'] as const) {
    const command = parent
      .command(action)
      .description(
        action === 'bind' ? 'give a role to the tokens that have all the given claims' : 'remove a binding',
      )
      .argument('<name>', 'issuer name')
      .requiredOption('--role <role>', 'role name')
      .option(
        '--claim <name=value>',
        'the claim, or an item of it, has this value; repeatable',
        ruleParser(false),
      )
      .option(
        '--claim-prefix <name=start>',
        'the claim, or an item of it, starts with this; repeatable',
        ruleParser(true),
      )
    command.action(async (issuer: string, flags: { role: string; claim?: Rule[]; claimPrefix?: Rule[] }) => {
      const claims = [...(flags.claim ?? []), ...(flags.claimPrefix ?? [])]
      if (claims.length === 0) throw new UsageError('specify --claim, --claim-prefix or both')
      if (action === 'bind' && claims.some(({ value }) => value.includes('*')))
        await warn(
          context,
          '"*" is taken literally, because there are no wildcards. Use --claim-prefix, without it',
        )
      await change(command, { action, issuer, role: flags.role, claims })
      const warning = action === 'bind' ? bindingWarning({ role: flags.role, claims }) : undefined
      if (warning !== undefined) await warn(context, warning)
    })
  }
  addExplain(parent, invocation)
}

function addExplain(parent: Command, invocation: Invocation): void {
  const { context } = invocation
  const command = parent
    .command('explain')
    .description('show which roles a token gets, or why it is refused; exits with 1 if it gets none')
    .argument('<file...>', 'a file with the token, - for standard input, or the token itself')
    .usage('[options] <file|token|->')
  // Variadic, because the usual error for extra arguments would print them, as in `Bearer $TOKEN` without quotes.
  command.action(async (words: string[]) => {
    const token = await readToken(words.join(' '), context)
    await withClient(command, invocation, async (call) => {
      // The leader may have to wait for its turn to fetch keys, and then for an issuer that does not respond.
      const timeoutMs = call.options.isTimeoutGiven ? call.options.timeoutMs : EXPLAIN_TIMEOUT_MS
      const report = await explainToken(token, { ...call.options, timeoutMs })
      await printTable(call, report, formatReport(report, context))
      if (!report.enforced && !call.options.json) await warn(context, NOT_ENFORCED)
      if (report.undecided) return ExitCode.Unavailable
      return report.roles.length > 0 ? ExitCode.Ok : ExitCode.NotFound
    })
  })
}

/** No error quotes the argument, which may be a damaged token. */
async function readToken(argument: string, context: CliContext): Promise<string> {
  const isFile = argument === '-' || existsSync(argument)
  const text = isFile ? await readText(argument, context) : argument
  const token = text.trim().replace(/^bearer +/i, '')
  if (/^[\w-]+\.[\w-]+\.\S*$/.test(token)) return token
  const problem = isFile ? 'the input is not a token' : 'the argument is neither an existing file nor a token'
  throw new UsageError(`${problem}: expected one token, with three parts separated by dots`)
}

function formatReport(
  { bindings, identity, refusal, roles, undecided }: TokenReport,
  context: CliContext,
): string {
  const line = (label: string, text: string): string => `${label}: ${escapeLine(text)}`
  if (refusal !== '') return line(undecided ? 'Not checked' : 'Refused', refusal)
  const summary = `${line('Identity', identity)}\n${line('Roles', roles.join(', ') || 'none')}`
  const rows = bindings.flatMap(({ role, matches, claims }) =>
    claims.map((rule, i) => [
      ...(i === 0 ? [role, matches ? 'matches' : 'fails'] : ['', '']),
      formatRule(rule),
      `${rule.matches ? 'matches' : 'fails'}: the claim is ${rule.found}`,
    ]),
  )
  if (rows.length === 0) return summary
  return `${summary}\n\n${formatTable(['role', 'binding', 'rule', 'result'], rows, createColors(context))}`
}

function ruleParser(isPrefix: boolean): (text: string, previous?: Rule[]) => Rule[] {
  return (text, previous = []) => {
    const at = text.indexOf('=')
    if (at < 1) throw new InvalidArgumentError('Expected name=value, such as sub=ada.')
    return [...previous, { name: text.slice(0, at), value: text.slice(at + 1), isPrefix }]
  }
}

async function list(call: Call): Promise<number> {
  const { issuers = [] } = await call.client.accessControl({ timeoutMs: call.options.timeoutMs })
  const paint = createColors(call.invocation.context)
  const settings = issuers.map((each) => [each.name, each.url, each.audience, keySourceOf(each)])
  const bindings = issuers.flatMap(({ name, bindings }) =>
    bindings.map(({ role, claims }) => [name, role, claims.map(formatRule).join(' ')]),
  )
  const tables = [
    formatTable(['issuer', 'url', 'audience', 'keys'], settings, paint),
    bindings.length === 0
      ? 'No bindings. Add one with `balsa issuer bind`.'
      : formatTable(['issuer', 'role', 'claims'], bindings, paint),
  ]
  await printTable(
    call,
    { issuers },
    issuers.length === 0 ? 'No issuers. Add one with `balsa issuer add`.' : tables.join('\n\n'),
  )
  for (const issuer of call.options.json ? [] : issuers) {
    for (const binding of issuer.bindings) {
      const warning = bindingWarning(binding)
      if (warning !== undefined)
        await warn(call.invocation.context, `in a binding of ${issuer.name} to ${binding.role}, ${warning}`)
    }
  }
  return ExitCode.Ok
}

function keySourceOf({ jwksUrl, jwks, kubernetes }: IssuerInfo): string {
  return jwksUrl || (jwks ? 'stored' : kubernetes ? 'Kubernetes API' : 'discovered')
}

/** As `unbind` takes it. */
function formatRule({ name, value, isPrefix }: Rule): string {
  const rule = `${name}=${value}`
  return `--claim${isPrefix ? '-prefix' : ''} ${/^[\w=:/.@+-]+$/.test(rule) ? rule : `'${rule.replaceAll("'", `'\\''`)}'`}`
}
