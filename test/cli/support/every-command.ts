// A line for every command that calls a cluster. impaired-endpoint.slow.test.ts checks that none is missing.
import { generateKeyPairSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BalsaClient } from '../../../src/client/client.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsaIn, balsaOk, realWorld } from './balsa.ts'

/** A command line that must succeed, or one with output that only the cluster can have caused. */
type Row = string | readonly [line: string, output: RegExp]

/**
 * The lists run concurrently, and the rows of each in order. `@` is a name, and `DIR` a directory, for each run.
 * `_` is a space within an argument.
 */
export const CONCURRENT: readonly (readonly Row[])[] = [
  ['put @/a 1', 'get @/a', 'history @/a', 'cas @/a 1 2', 'copy @/ @2/', 'move @2/ @3/', 'delete @/a'],
  [
    'incr @n',
    'export @n DIR/keys.jsonl',
    'import DIR/keys.jsonl',
    ['watch first --from-revision 2', /ready/],
  ],
  ['ls', 'count', 'du', 'changes --from-revision 2', 'transaction {"then":[{"increment":"@t"}]}'],
  ['lock @l -- NODE -v', 'lock ls', 'elect @e -- NODE -v'],
  ['once @j --remember 1d -- NODE -v', 'job ls @j', 'job forget @j'],
  ['lease ls', ['lease show 1', /not found/], ['lease revoke 1', /not found/]],
  [['status', /n1 .*leader/]],
  [['top --once', /n1 .*leader/]],
  [['health --live', / SERVING/]],
  [
    ['follow', /not following/],
    ['follow --promote', /not a standby/],
  ],
  ['log-level silent --node n2'],
  [['clients --json', /"n1-\d+"/], 'clients slow', ['clients kill n1-999999', /is not connected/]],
  ['quota set @q/ --keys 1', 'quota ls', 'quota rm @q/'],
  ['rate-limit set @ --requests 1', 'rate-limit ls', 'rate-limit rm @'],
  [
    'backup DIR/backup',
    'compact 1',
    ['shell', /^ready$/m],
    ['completion bash --line balsa_--timeout_30s_get_fir', /^st$/m],
  ],
  [
    'archive start DIR/archive --archive-lag 100ms',
    ['archive status', /^The archive in/],
    'archive log',
    'archive get first',
    'archive verify',
    'archive stop',
  ],
  [
    'members',
    'members add @ --peer-address UNUSED --force',
    'members update @ --client-address UNUSED',
    ['members promote nobody', /not a member/],
    ['members replace nobody', /not a member/],
    'members remove @ --force',
  ],
  ['role add @', 'role grant @ read k', 'role', 'role revoke @ k', 'role delete @'],
  [
    'user add @ --no-password',
    'user grant @ root',
    'user revoke @ root',
    'user password @ long-password',
    'user delete @',
  ],
  ['user', 'auth status', 'auth keys', ['auth withdraw-key 1', /no .*key/]],
  [
    'issuer add @ --url https://UNUSED --audience balsa --jwks DIR/jwks.json',
    'issuer bind @ --role root --claim sub=ada',
    'issuer ls',
    ['issuer explain e30.e30.e30', /^Refused/],
    'issuer unbind @ --role root --claim sub=ada',
    'issuer rm @',
  ],
]

/** These would disturb the others. `LAST` is the output of the previous row. */
export const EXCLUSIVE: readonly Row[] = [
  'transfer-leader n1',
  'auth enable',
  'user token --user root:long-password',
  'user revoke-token LAST --user root:long-password',
  'auth disable --user root:long-password',
]

/** So long that a busy machine does not matter. A command that waits for it at a silent address fails. */
export const TIMEOUT_MS = 30_000

interface Route {
  /** Must differ between runs on the same cluster. */
  readonly name: string
  readonly endpoints: string
  /** An address at which nothing listens. */
  readonly unused: string
  /** What no command may print. */
  readonly forbidden?: RegExp
}

/** Creates what the rows expect in a new cluster. */
export async function prepareForCommands(endpoint: string): Promise<void> {
  for (const line of ['transfer-leader n1', 'put first 1', 'put first ready', 'user add root long-password'])
    await balsaOk('--endpoints', endpoint, '--timeout', '1m', ...line.split(' '))
}

/** Returns the failures. */
export async function runEveryCommand(route: Route): Promise<string[]> {
  const dir = temporaryDirectory()
  const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' })
  writeFileSync(join(dir, 'jwks.json'), JSON.stringify({ keys: [key] }))
  const failures: string[] = []
  const remaining = CONCURRENT.values()
  const work = async (): Promise<void> => {
    for (const rows of remaining) failures.push(...(await runRows(rows, route, dir)))
  }
  // With more, a busy machine would miss the fixed timeout of `status`.
  await Promise.all(Array.from({ length: 3 }, work))
  return [...failures, ...(await runRows(EXCLUSIVE, route, dir))]
}

async function runRows(rows: readonly Row[], route: Route, dir: string): Promise<string[]> {
  const { endpoints, unused, forbidden } = route
  const words: Record<string, string> = {
    '@': route.name,
    _: ' ',
    DIR: dir,
    NODE: process.execPath,
    UNUSED: unused,
  }
  const failures: string[] = []
  for (const row of rows) {
    const [line, output] = typeof row === 'string' ? [row] : row
    const args = line.split(' ').map((word) => word.replace(/[@_]|[A-Z]+/g, (name) => words[name]!))
    let client: BalsaClient | undefined
    const world = realWorld({
      connect: async (options) => (client = new BalsaClient(options)),
      env: { BALSA_ENDPOINTS: endpoints },
      stdin: 'get first\n',
    })
    if (args[0] === 'watch') void world.stdout.waitFor(output!).then(() => void client?.close())
    // These report on every endpoint, so they wait for a silent one.
    const timeoutMs = args[0] === 'health' || args[0] === 'top' ? 4000 : TIMEOUT_MS
    const timer = setTimeout(() => {
      failures.push(`${line}: waited for the timeout`)
      void client?.close()
    }, TIMEOUT_MS)
    const { exitCode, text, errors } = await balsaIn(world, '--timeout', `${timeoutMs}ms`, ...args)
    clearTimeout(timer)
    if (!(output?.test(text + errors) ?? exitCode === 0) || forbidden?.test(text + errors))
      failures.push(`${line}: ${exitCode} ${text}${errors}`)
    words.LAST = text.trim()
  }
  return failures
}
