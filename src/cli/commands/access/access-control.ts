import type { Command } from 'commander'
import type {
  AccessControl,
  AccessControlChange,
  RolePermission,
} from '../../../client/access/access-control.ts'
import type { Range } from '../../../client/keys/scan.ts'
import { PermissionDeniedError } from '../../../common/errors.ts'
import { type CliContext, type Invocation, writeLines } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { globalOptions } from '../../global-options.ts'
import { readNewPassword } from '../../input/password-input.ts'
import { type Call, printResult, printTable, withClient } from '../../with-client.ts'
import { createColors } from '../../output/terminal.ts'
import { decode, display } from '../../input/values.ts'
import { warn } from '../../mistakes.ts'
import { formatTable } from '../../output/columns.ts'
import { warnOfLostSelfRepair } from './self-repair-warning.ts'
import { addRevokeToken, addToken, addTokenKeys } from './tokens.ts'

const NOTATION = 'utf8'

/** Shown when access control is turned on over an unencrypted connection. */
const NO_TLS_WARNING = [
  'balsa: without TLS, anyone who can read the traffic can see the passwords. Create certificates with',
  '`balsa certs`, and turn on TLS with `balsa serve --tls-cert … --tls-key …`.',
] as const

const NO_PASSWORD_WARNING = [
  'balsa: warning: without a password, the user can log in only with a client certificate. Set one with',
  '`balsa user password`, or pass --no-password if this is intended.',
] as const

const FORCE_HELP = 'make the change even if no administrator could log in afterward'

const ACCESS_MODES = ['read', 'write', 'readwrite'] as const
type AccessMode = (typeof ACCESS_MODES)[number]

/** `balsa auth`: turns access control on and off. */
export function addAuth(program: Command, invocation: Invocation): void {
  const auth = program.command('auth').description('turn access control on or off')
  const status = auth.command('status').description('show whether access control is on')
  status.action(() =>
    withClient(status, invocation, async (call) => {
      const enabled = await isAuthEnabled(call)
      await printResult(call, { enabled }, `access control is ${enabled ? 'on' : 'off'}`)
      return ExitCode.Ok
    }),
  )
  for (const action of ['enable', 'disable'] as const) {
    const description =
      action === 'enable'
        ? 'require authentication and enforce permissions'
        : 'allow all requests without authentication'
    const command = auth.command(action).description(description)
    command.option('--force', action === 'enable' ? FORCE_HELP : 'do so even on a standby')
    setChangeAction(command, invocation, (_args, { force }) => ({ action, ...(force && { force }) }))
  }
  addTokenKeys(auth, invocation)
}

/** Only root may read the setting, but a refusal also shows that access control is on. */
async function isAuthEnabled({ client, options: { timeoutMs, signal } }: Call): Promise<boolean> {
  try {
    return (await client.accessControl({ timeoutMs, signal })).enabled
  } catch (error) {
    if (error instanceof PermissionDeniedError) return true
    throw error
  }
}

/** `balsa user`: manages users and their roles. */
export function addUser(program: Command, invocation: Invocation): void {
  const user = program.command('user').description('list or manage users')
  setListAction(user, invocation, ({ enabled, users }) => {
    const rows = users.map(({ name, roles }) => [name, roles.join(', ')])
    return `${formatTable(['user', 'roles'], rows, createColors(invocation.context))}\n${enabled ? 'Access control is on.' : 'Access control is off. Turn it on with `balsa auth enable`.'}`
  })
  const { context } = invocation
  const passwordHelp = 'the password, or "-" to read it from standard input (default: prompt on a terminal)'
  const add = user
    .command('add')
    .description('add a user')
    .argument('<name>', 'user name')
    .argument('[password]', passwordHelp)
    .option('--no-password', 'for certificate-only login')
  setChangeAction(add, invocation, async ([user = '', given], flags) => {
    const change = { action: 'addUser', user } as const
    if (flags.password === false) {
      if (given !== undefined) throw new UsageError('specify either a password or --no-password, not both')
      return change
    }
    if (given !== undefined) return { ...change, password: await readNewPassword(given, user, context) }
    if (!isInteractive(add, context)) return change
    return {
      ...change,
      password: (await readNewPassword('-', user, context, ' (empty for none)')) || undefined,
    }
  })
  const password = user
    .command('password')
    .description("set a user's password")
    .argument('<name>', 'user name')
    .argument('[password]', passwordHelp)
  setChangeAction(password, invocation, async ([user = '', given]) => {
    if (given === undefined && !isInteractive(password, context))
      throw new UsageError('specify the password, or "-" to read it from standard input')
    return { action: 'setPassword', user, password: await readNewPassword(given ?? '-', user, context) }
  })
  setChangeAction(
    user
      .command('delete')
      .description('delete a user')
      .argument('<name>', 'user name')
      .option('--force', FORCE_HELP),
    invocation,
    ([name = ''], { force }) => ({ action: 'deleteUser', user: name, ...(force && { force }) }),
  )
  addToken(user, invocation)
  addRevokeToken(user, invocation)
  for (const [name, action, description] of [
    ['grant', 'grantRole', 'grant a role to a user; the "root" role allows everything'],
    ['revoke', 'revokeRole', 'revoke a role from a user'],
  ] as const) {
    const command = user
      .command(name)
      .description(description)
      .argument('<user>', 'user name')
      .argument('<role>', 'role name')
    if (action === 'revokeRole') command.option('--force', FORCE_HELP)
    setChangeAction(command, invocation, ([subject = '', role = ''], { force }) => ({
      action,
      user: subject,
      role,
      ...(force && { force }),
    }))
  }
}

/** `balsa role`: manages roles and their permissions. */
export function addRole(program: Command, invocation: Invocation): void {
  const role = program.command('role').description('list or manage roles')
  setListAction(role, invocation, ({ roles }) => {
    const rows = roles.flatMap(({ name, permissions }) =>
      permissions.length === 0
        ? [[name, 'none', '']]
        : permissions.map((each) => [name, formatAccess(each), formatKeyRange(each, ' --prefix')]),
    )
    return formatTable(['role', 'permission', 'keys'], rows, createColors(invocation.context))
  })
  for (const [name, action, description] of [
    ['add', 'addRole', 'add a role with no permissions'],
    ['delete', 'deleteRole', 'delete a role and revoke it from all users'],
  ] as const) {
    setChangeAction(
      role.command(name).description(description).argument('<role>', 'role name'),
      invocation,
      ([subject = '']) => ({
        action,
        role: subject,
      }),
    )
  }
  const withRangeArguments = (command: Command): Command =>
    command
      .argument('[key]', 'a key, or the start of a range')
      .argument('[to]', 'end of the range (exclusive)')
      .option('--prefix', 'treat the key as a prefix')
      .option('--all', 'all keys in the store')
  setChangeAction(
    withRangeArguments(
      role
        .command('grant')
        .description('grant a role permission to read or write keys')
        .argument('<role>', 'role name')
        .argument('<read|write|readwrite>', 'permission to grant'),
    ),
    invocation,
    async ([subject = '', mode, key, to], flags) => {
      if (!ACCESS_MODES.includes(mode as AccessMode))
        throw new UsageError(`invalid permission "${mode}": expected one of ${ACCESS_MODES.join(', ')}`)
      const range = rangeOf(key, to, flags)
      if (key === '') throw new UsageError('the key or prefix is empty: to grant every key, use --all')
      if (key !== undefined && /[/:]$/.test(key) && to === undefined && !flags.prefix)
        await warn(
          invocation.context,
          `this grants only the key "${key}". For all keys that start with it, add --prefix`,
        )
      const [read, write] = [mode !== 'write', mode !== 'read']
      return { action: 'grantPermission', role: subject, range, read, write }
    },
  )
  setChangeAction(
    withRangeArguments(
      role
        .command('revoke')
        .description("revoke a role's permission for these keys")
        .argument('<role>', 'role name'),
    ),
    invocation,
    ([subject = '', key, to], flags) => ({
      action: 'revokePermission',
      role: subject,
      range: rangeOf(key, to, flags),
    }),
  )
}

interface Flags {
  readonly prefix?: true
  readonly all?: true
  readonly force?: true
  /** False with `--no-password`. */
  readonly password?: boolean
}

/**
 * Sets up a command that changes users, roles or access control.
 * @param changeOf builds the change from the arguments and flags
 */
function setChangeAction(
  command: Command,
  invocation: Invocation,
  changeOf: (args: readonly string[], flags: Flags) => AccessControlChange | Promise<AccessControlChange>,
): void {
  command.action(async () => {
    const args = command.processedArgs as string[]
    const flags = command.opts<Flags>()
    const change = await changeOf(args, flags)
    await withClient(command, invocation, async (call) => {
      await call.client.changeAccessControl(change, { timeoutMs: call.options.timeoutMs })
      await printResult(call, {}, 'OK')
      const { json, tls } = call.options
      if (change.action === 'enable' && tls === undefined && !json)
        await writeLines(invocation.context.stderr, ...NO_TLS_WARNING)
      if (change.action === 'enable') await warnOfLostSelfRepair(call)
      if (change.action === 'addUser' && change.password === undefined && flags.password !== false && !json)
        await writeLines(invocation.context.stderr, ...NO_PASSWORD_WARNING)
      return ExitCode.Ok
    })
  })
}

/** Without a subcommand, the command lists the users or roles. */
function setListAction(
  command: Command,
  invocation: Invocation,
  format: (accessControl: AccessControl) => string,
): void {
  const show = async (call: Call): Promise<number> => {
    const accessControl = await call.client.accessControl({ timeoutMs: call.options.timeoutMs })
    const roles = accessControl.roles.map(({ name, permissions }) => ({
      name,
      permissions: permissions.map((each) => ({ may: formatAccess(each), keys: formatKeyRange(each) })),
    }))
    await printTable(call, { ...accessControl, roles }, format(accessControl))
    return ExitCode.Ok
  }
  command.action(() => withClient(command, invocation, show))
}

/** A command whose output is captured belongs to a script, which must not stop at a prompt. */
function isInteractive(command: Command, { stdin, stdout, stderr, env }: CliContext): boolean {
  return [stdin, stdout, stderr].every(({ isTTY }) => isTTY === true) && !globalOptions(command, env).json
}

function rangeOf(
  key: string | undefined,
  to: string | undefined,
  { prefix, all }: Flags,
): Range | { all: true } {
  if (all && key === undefined && !prefix) return { all }
  if (all || key === undefined) throw new UsageError('specify either a key, prefix or range, or --all')
  if (prefix && to !== undefined)
    throw new UsageError('specify either the end of the range or --prefix, not both')
  const from = decode(key, NOTATION)
  if (prefix) return { prefix: from }
  return to === undefined ? { key: from } : { from, to: decode(to, NOTATION) }
}

function formatAccess({ read, write }: RolePermission): string {
  return read && write ? 'read and write' : read ? 'read' : 'write'
}

/** @param prefixMark follows a prefix */
function formatKeyRange({ from, to }: RolePermission, prefixMark = '…'): string {
  const text = (bytes: Uint8Array): string => display(bytes, NOTATION)
  if (to === undefined) return from.length === 0 ? 'all' : `from ${text(from)} onward`
  if (Buffer.concat([from, Buffer.of(0)]).equals(to)) return text(from)
  const last = from.at(-1)
  const isPrefix =
    last !== undefined &&
    to.at(-1) === last + 1 &&
    Buffer.compare(from.subarray(0, -1), to.subarray(0, -1)) === 0
  return isPrefix ? text(from) + prefixMark : `from ${text(from)} to ${text(to)}`
}
