// The command lines that both releases run. Each scenario starts on a new node, with the keys that testbed.ts writes.
import { generateKeyPairSync, sign } from 'node:crypto'
import { until } from '../../test/support/until.ts'
import type { Tolerance } from './differences.ts'
import {
  type Condition,
  DOCUMENTS,
  type Preparation,
  type Size,
  type Testbed,
  TTL_MS,
  valueOf,
} from './testbed.ts'
import { DAY_MS } from '../../src/common/units.ts'

export interface Step extends Tolerance {
  readonly line: string
  /** How it ends with the old release, unless a quota refuses it. Default: `0`. */
  readonly exit?: string
  /** For a command that runs until it is interrupted: the output to wait for. */
  readonly stopAt?: RegExp
}

export interface Scenario {
  readonly name: string
  readonly steps: readonly (Step | Preparation)[]
  /** Default: all three. */
  readonly conditions?: readonly Condition[]
  /** Default: both. */
  readonly sizes?: readonly Size[]
  readonly needsLogin?: boolean
  readonly isEmpty?: boolean
}

/** The commands that no scenario runs, with the reason. */
export const EXCLUDED: Readonly<Record<string, string>> = {
  init: 'is not in the previous release',
  serve: 'runs until it is stopped; it is the node of every scenario',
  'cluster start': 'runs its own nodes until it is stopped, and is no client of ours',
  'cluster add': 'needs the nodes of `cluster start`',
  'cluster remove': 'needs the nodes of `cluster start`',
  chaos: 'runs its own nodes for minutes, and its results depend on timing',
}

/** For commands that transfer no values. They write no keys either, so that the quota can stand in for the plain condition. */
const ADMINISTRATIVE = { conditions: ['rate limit', 'quota'], sizes: ['large'] } as const

const fails = (line: string, code = 1): Step => ({ line, exit: `${code}` })
const live = (line: string): Step => ({ line, output: 'live' })
const jsonLines = (items: readonly object[]): string =>
  items.map((item) => `${JSON.stringify(item)}\n`).join('')

function scenario(
  name: string,
  traits: Omit<Scenario, 'name' | 'steps'>,
  steps: readonly (string | Step | Preparation)[],
): Scenario {
  return { name, ...traits, steps: steps.map((step) => (typeof step === 'string' ? { line: step } : step)) }
}

// Documents with an even number are permanent, and the others expire. Document N was written at revision N - 8.
export const SCENARIOS: readonly Scenario[] = [
  scenario('reads', {}, [
    'get app/docs/10/body',
    'get app/docs/10/body app/docs/11/body --json',
    'get app/docs/11/body --long',
    'get --prefix app/',
    fails('get app/docs/'),
    'ls app/docs/10/',
    'count app/',
    'du app/ --json',
    'export app/docs/ -',
    'export app/docs/11/ - --keep-ttl',
    (testbed) => testbed.client.put('app/docs/10/body', 'short'),
    'history app/docs/10/body',
    'changes app/docs/10/ --from-revision 2',
    { line: 'watch app/docs/10/body --from-revision 2', stopAt: /short\n/, exit: 'SIGTERM' },
    fails('watch app/docs/11/body --from-revision 2 --exec false'),
  ]),
  scenario('writes', {}, [
    (testbed) => {
      testbed.write('value', valueOf('new', testbed.size))
      testbed.write('old', valueOf('app/docs/15/body', testbed.size))
      const then = [{ put: 'app/docs/20/body', value: 'short' }, { get: 'app/docs/21/body' }]
      testbed.write('transaction.json', JSON.stringify({ if: [{ key: 'app/count', value: '5' }], then }))
      testbed.write('script', 'get app/docs/22/body\n' + 'incr app/count\n'.repeat(15))
    },
    'put app/new - --ttl 1h < value',
    'put app/docs/10/body short app/docs/11/body short --json',
    'cas app/docs/12/body --if-revision 4 short',
    'cas app/docs/13/body --if-revision 5 short --json',
    'cas app/docs/15/body - short < old',
    fails('cas app/docs/14/body --absent short --json'),
    'incr app/count 5',
    'transaction - < transaction.json',
    'shell < script',
    'delete app/docs/16/body',
    async ({ client, variables }) =>
      void variables.set('LEASE', (await client.get('app/docs/29/body'))!.lease!),
    'lease ls',
    'lease show $LEASE --json',
    'lease revoke $LEASE',
    'delete --prefix app/many/ --batches',
    'cas app/docs/17/body --if-revision 9 short --keep-ttl',
    `put ${DOCUMENTS.slice(9, 11).join(' brief ')} brief --keep-ttl`,
    'delete --prefix app/docs/ --json',
  ]),
  scenario('bulk writes', {}, [
    (testbed) => {
      const records = (keys: readonly string[], value: (key: string) => string) =>
        jsonLines(keys.map((key) => ({ key, value: value(key) })))
      testbed.write(
        'all.jsonl',
        records(DOCUMENTS, () => 'short'),
      )
      testbed.write(
        'some.jsonl',
        records(DOCUMENTS.slice(0, 6), (key) => valueOf(`new ${key}`, testbed.size)),
      )
      // More keys than the quota has room for.
      testbed.write('settings.yaml', `hosts: [${'db, '.repeat(200)}]\n`)
    },
    'import some.jsonl --dry-run',
    'import some.jsonl',
    'import all.jsonl',
    'import settings.yaml --prefix app/settings/',
    'changes app/docs/28/ --from-revision 23 --undo > undo.jsonl',
    'import undo.jsonl',
    (testbed) => testbed.client.put('app/docs/29/body', valueOf('new', testbed.size), { ttlMs: TTL_MS }),
    'import all.jsonl --keep-ttl',
  ]),
  scenario('copies', {}, [
    'copy app/docs/11/ app/copy/',
    'copy app/docs/12/ app/docs/13/ --overwrite',
    'move app/docs/15/ app/moved/ --json',
    'move app/docs/16/ app/docs/17/ --overwrite',
    'copy app/docs/ app/all/',
    'move app/many/ app/more/',
    'copy app/more/ app/many/',
    'copy app/docs/19/ app/copy/ --overwrite --keep-ttl',
    'move app/docs/21/ app/moved/ --overwrite --keep-ttl',
  ]),
  scenario('jobs and locks', { sizes: ['small'] }, [
    'once app/jobs/finished --remember 1d -- echo ran',
    'once app/jobs/finished --remember 1d -- echo ran again',
    fails('once app/jobs/failed --remember 1d -- false'),
    async ({ client }) => {
      await new Promise<void>((started, reject) => {
        const task = (): Promise<never> => new Promise(() => started())
        client.runOnce('app/jobs/running', task, { rememberMs: DAY_MS, ttlMs: TTL_MS }).catch(reject)
      })
    },
    'job ls app/',
    'job ls app/ --state failed --json',
    'job ls app/ --state running --json',
    'lock ls --json',
    fails('once app/jobs/running --remember 1d --wait 0s -- echo ran', 75),
    'job forget app/jobs/finished',
    'lock app/lock -- echo ran',
    'elect app/leader --value a -- echo ran',
    'once app/jobs/plain --remember 1d --no-details -- echo ran',
  ]),
  scenario('backups', { conditions: ADMINISTRATIVE.conditions }, [
    ({ directory, variables }) => void variables.set('ARCHIVE', `${directory}/archive`),
    'archive start $ARCHIVE --archive-lag 1s',
    // This waits for the first base, so that the next write is archived as a change.
    'archive get app/docs/10/',
    (testbed) => testbed.client.put('app/docs/10/body', valueOf('new', testbed.size)),
    'archive verify',
    live('archive status'),
    'archive log app/docs/',
    'archive get app/docs/',
    'archive stop',
    'backup full.balsa',
    'backup verify full.balsa',
    'restore full.balsa --node n1 --members n1 --data restored --cluster-name restored --first-revision 1000',
    'recover --data restored',
  ]),
  scenario('administration', ADMINISTRATIVE, [
    live('status'),
    live('status --json'),
    live('health'),
    live('top --once'),
    (testbed) => testbed.connect(1, 'unwanted').get('app/none'),
    live('clients --json'),
    // Which requests were slow depends on the machine.
    { line: 'clients slow', output: 'ignored' },
    live('clients kill unwanted'),
    'log-level warn',
    'quota set app/many/ --keys 2000',
    'quota ls',
    'quota rm app/many/',
    'rate-limit set web --requests 100',
    'rate-limit ls',
    'rate-limit rm web',
    'compact 10',
    ({ variables }) => void variables.set('LINE', 'balsa get --timeout 30s app/docs/10/'),
    'completion bash --line $LINE',
  ]),
  scenario('access control', { ...ADMINISTRATIVE, needsLogin: true }, [
    'user add ada first-password',
    'user password ada second-password',
    'role add web',
    'role grant web read app/ --prefix',
    'user grant ada web',
    'user',
    'role',
    writeIssuerFiles,
    'issuer add ci --url https://issuer.invalid --audience balsa --jwks jwks.json',
    'issuer bind ci --role web --claim sub=build',
    'issuer ls',
    'issuer explain jwt',
    'issuer unbind ci --role web --claim sub=build',
    'issuer rm ci',
    'user revoke ada web',
    'role revoke web app/ --prefix',
    'role delete web',
    'user delete ada',
    'user token > token',
    'user revoke-token - < token',
    'auth keys',
    async ({ client, variables }) =>
      void variables.set('KEY', (await client.accessControl({ tokens: true })).tokens!.keys[0]!.id),
    'auth withdraw-key $KEY',
    'auth disable',
    'auth enable',
    'auth status',
  ]),
  scenario('members', ADMINISTRATIVE, [
    'members add n2 --peer-address $PEER2',
    'members update n2 --client-address $CLIENT2',
    joinAndLoseDisk,
    // Meanwhile, n2 keeps trying to join, and is refused.
    { line: 'members replace n2 --learner', output: 'live', ignoredCost: 'failed requests' },
    caughtUp,
    'members',
    live('members promote n2'),
    caughtUp,
    'transfer-leader n2',
    live('members remove n2'),
  ]),
  scenario('standby', { ...ADMINISTRATIVE, isEmpty: true }, [
    async (testbed) => {
      await testbed.startNode(2, { '--cluster-name': 'source' })
      await testbed.connect(2).put('copied', 'value')
    },
    'follow $CLIENT2',
    ({ client }) => until('the copy', () => client.get('copied').catch(() => undefined)),
    live('follow'),
    'follow --promote',
  ]),
  scenario('files', { conditions: ['plain'], sizes: ['small'], isEmpty: true }, [
    'certs init --dir certs --node n1=localhost',
    'certs new-node n2=localhost --dir certs',
    'certs new-client ada --dir certs',
    'certs revoke client-ada --dir certs',
    'certs renew --dir certs --all',
    'keygen backup.key',
    (testbed) => {
      const put = { process: 'a', type: 'invoke', op: 'put', key: 'x', value: '1' }
      testbed.write('history.jsonl', jsonLines([put, { process: 'a', type: 'ok' }]))
      const body = { type: 'init', msg_id: 1, node_id: 'n1', node_ids: ['n1'] }
      testbed.write('messages.jsonl', jsonLines([{ src: 'c1', dest: 'n1', body }]))
    },
    'check history.jsonl',
    'maelstrom < messages.jsonl',
  ]),
]

export function linesOf({ steps }: Scenario): string[] {
  return steps.flatMap((step) => (typeof step === 'function' ? [] : step.line))
}

async function joinAndLoseDisk(testbed: Testbed): Promise<void> {
  const flags = { '--join': testbed.variables.get('CLIENT1')!, '--join-as': 'learner' }
  await testbed.startNode(2, flags)
  await caughtUp(testbed)
  const failures = async () => (await testbed.counters())('balsa_requests_failed_total')
  const before = await failures()
  await testbed.startNode(2, flags, { isServing: false })
  await until('n1 to refuse the empty disk', async () => (await failures()) > before)
}

function caughtUp({ client }: Testbed): Promise<unknown> {
  return until('n2 to catch up', async () =>
    (await client.members()).every(({ connected, entriesBehind }) => connected && entriesBehind === 0),
  )
}

function writeIssuerFiles(testbed: Testbed): void {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const header = { alg: 'ES256', kid: 'one' }
  const now = Math.floor(Date.now() / 1000)
  const claims = { iss: 'https://issuer.invalid', aud: 'balsa', sub: 'build', iat: now, exp: now + 3600 }
  const signed = [header, claims].map((it) => Buffer.from(JSON.stringify(it)).toString('base64url')).join('.')
  const signature = sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' })
  testbed.write(
    'jwks.json',
    JSON.stringify({ keys: [{ ...publicKey.export({ format: 'jwk' }), ...header }] }),
  )
  testbed.write('jwt', `${signed}.${signature.toString('base64url')}`)
}
