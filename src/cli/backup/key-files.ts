import { createReadStream, existsSync } from 'node:fs'
import { Option } from 'commander'
import { abbreviateKey, identityProblem, recipientProblem } from '../../backup/encryption.ts'
import { decodeText } from '../../common/text.ts'
import type { CliContext } from '../context.ts'
import { isEncrypted } from './decryption.ts'
import { UsageError } from '../failure.ts'
import { standardInput } from '../input/standard-input.ts'
import { sourceName, withInputErrors } from '../input/text-input.ts'

// No message here may quote a line of a key file, or an argument that may be a private key.

const MAX_FILE_BYTES = 1024 * 1024
const PRIVATE_KEY = /AGE-SECRET-KEY-|AGE-PLUGIN-|PRIVATE KEY-----/i
const PUBLIC_KEY = /^\s*(age1[a-z\d]+\s*(,|$)|(ssh|ecdsa|sk)-\S+ )/
/** The standard error output of `age-keygen`, which may have been redirected into a key file. */
const PUBLIC_KEY_LABEL = /^Public key: */i

export interface IdentityFlag {
  readonly identity?: readonly string[]
}

export interface EncryptToFlag {
  readonly encryptTo?: readonly string[]
}

const append = (value: string, previous: readonly string[] = []): string[] => [...previous, value]

export function identityOption(): Option {
  return new Option(
    '--identity <file>',
    'file with the private key to decrypt with; repeatable (default: BALSA_IDENTITY)',
  ).argParser(append)
}

export function encryptToOption(): Option {
  return new Option(
    '--encrypt-to <key>',
    'encrypt to this public key (age1…), or to those in this file; repeatable; see `balsa keygen`',
  ).argParser(append)
}

export function formatRecipients(recipients: readonly string[]): string {
  return `Encrypted to: ${recipients.map(abbreviateKey).join(', ')}`
}

/** The public keys of `--encrypt-to`, each of which is valid. Empty only if the option is absent. */
export async function readRecipients(
  { encryptTo = [] }: EncryptToFlag,
  context: CliContext,
): Promise<string[]> {
  const recipients: string[] = []
  for (const value of encryptTo) {
    if (value.trim() === '') throw new UsageError('--encrypt-to is empty: specify a public key or a file')
    const isKey = PRIVATE_KEY.test(value) || (PUBLIC_KEY.test(value) && !existsSync(value))
    const keys = isKey
      ? await parseKeys(value.replaceAll(',', '\n'), 'public', () => '--encrypt-to')
      : await readKeyFile(value, 'public', context)
    recipients.push(...keys)
  }
  return recipients
}

/**
 * The private keys of `--identity`, or else of BALSA_IDENTITY, which holds a file name or the keys themselves.
 * @param otherInputs the command's other file arguments, which may also name standard input
 */
export async function readIdentities(
  { identity }: IdentityFlag,
  context: CliContext,
  otherInputs: readonly (string | undefined)[] = [],
): Promise<string[]> {
  const variable = context.env.BALSA_IDENTITY ?? ''
  if (identity === undefined && PRIVATE_KEY.test(variable))
    return parseKeys(variable, 'private', () => 'BALSA_IDENTITY')
  const paths = identity ?? (variable === '' ? [] : [variable])
  const isStandardInput = (path: string | undefined) => path === '-' || path === '/dev/stdin'
  if (paths.some(isStandardInput) && [...paths, ...otherInputs].filter(isStandardInput).length > 1)
    throw new UsageError('the private key and other input cannot both come from standard input')
  const identities: string[] = []
  for (const path of paths) {
    if (path === '') throw new UsageError('--identity is empty: specify the file with the private key')
    if (PRIVATE_KEY.test(path))
      throw new UsageError('expected a file name, not the private key itself, which other users could see')
    if (PUBLIC_KEY.test(path) && !existsSync(path))
      throw new UsageError('expected the file with the private key, but got a public key')
    identities.push(...(await readKeyFile(path, 'private', context)))
  }
  return identities
}

type KeyKind = 'public' | 'private'

async function readKeyFile(path: string, kind: KeyKind, context: CliContext): Promise<string[]> {
  const name = sourceName(path)
  const text = await withInputErrors(path, async () => {
    let bytes = Buffer.alloc(0)
    for await (const chunk of path === '-' ? standardInput(context) : createReadStream(path)) {
      bytes = Buffer.concat([bytes, chunk as Uint8Array])
      if (bytes.length > MAX_FILE_BYTES) throw new UsageError(`${name} is too large for a key file`)
    }
    if (!isEncrypted(bytes)) return decodeText(bytes)
    throw new UsageError(
      `${name} is itself encrypted. If it is a passphrase-protected key, ` +
        'pipe the output of `age --decrypt` into --identity -',
    )
  })
  return parseKeys(text, kind, (line) => (line === undefined ? name : `${name}, line ${line}`))
}

/** Parses one key per line, with comments and blank lines. */
async function parseKeys(text: string, kind: KeyKind, place: (line?: number) => string): Promise<string[]> {
  const keys: string[] = []
  for (const [index, line] of text.split(/\r\n?|\n/).entries()) {
    const content = line.replace(/(^|\s)#.*/, '').trim()
    if (content === '' || (kind === 'private' && PUBLIC_KEY_LABEL.test(content))) continue
    const key = content.replace(PUBLIC_KEY_LABEL, '')
    const problem = await (kind === 'public' ? recipientProblem(key) : identityProblem(key))
    if (problem !== undefined) throw new UsageError(`${place(index + 1)}: ${problem}`)
    keys.push(key)
  }
  if (keys.length === 0) throw new UsageError(`${place()} contains no ${kind} key`)
  return keys
}
