// Every command and flag that changes something has an effect, or is refused.
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { before, describe, it } from 'node:test'
import type { Command } from 'commander'
import { fileEntry, writeClusterFile } from '../../src/cli/cluster/cluster-file.ts'
import { layoutCluster } from '../../src/cli/cluster/layout.ts'
import { fullNameOf } from '../../src/cli/examples.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram } from '../../src/cli/run.ts'
import { type Member, UnavailableError } from '../../src/index.ts'
import { IdentityProvider } from '../support/identity-provider.ts'
import { allFeatures, LiveCluster, startLiveNode } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { balsa } from './support/balsa.ts'
import { fakeWorld } from './support/fake-context.ts'

/** A command line, and what a second one, or a function, shows only afterward. */
type Change = readonly [line: string, probe: string | (() => string), effect: RegExp]

const contentOf = (path: string) => (): string => (existsSync(path) ? readFileSync(path, 'latin1') : '')
const filesIn = (path: string) => (): string => (existsSync(path) ? readdirSync(path).sort().join(' ') : '')

/** Each certificate with its remaining days, such as `n1:365`. */
function certificates(): string {
  const names = filesIn('pki')().match(/\S+(?=\.crt)/g) ?? []
  const expiryOf = (name: string): number =>
    Date.parse(new X509Certificate(readFileSync(`pki/${name}.crt`)).validTo)
  return names.map((name) => `${name}:${Math.round((expiryOf(name) - Date.now()) / 86_400_000)}`).join(' ')
}

const KEYS: readonly Change[] = [
  ['put a 1', 'get a', /^1$/],
  ['cas a --if-revision $REVISION 2', 'get a', /^2$/],
  ['cas a 2 3', 'get a', /^3$/],
  ['cas b --absent 1', 'get b', /^1$/],
  ['incr b 4', 'get b', /^5$/],
  ['incr b 2 --min 0 --max 7', 'get b', /^7$/],
  ['put t1 1 --ttl 1h', 'get t1 --json', /ttl|expire/i],
  ['cas t2 --absent 1 --ttl 1h', 'get t2 --json', /ttl|expire/i],
  ['incr t3 --ttl 1h', 'get t3 --json', /ttl|expire/i],
  ['export t1 ttl.jsonl --keep-ttl', contentOf('ttl.jsonl'), /leftMs/],
  ['export t1 plain.jsonl', contentOf('plain.jsonl'), /"t1"/],
  ['put t1 2 --keep-ttl', 'get t1 --long', /\t2\t.*lease/],
  ['cas t1 2 3 --keep-ttl', 'get t1 --long', /\t3\t.*lease/],
  ['import plain.jsonl --keep-ttl', 'get t1 --long', /\t1\t.*lease/],
  ['copy t1 t4 --keep-ttl', 'get t4 --long', /lease/],
  ['move t4 t5 --keep-ttl', 'get t5 --long', /lease/],
  ['transaction {"then":[{"put":"c","value":"6"}]}', 'get c', /^6$/],
  ['copy a b --overwrite', 'get b', /^3$/],
  ['move c b --overwrite', 'get b', /^6$/],
  ...(['hex', 'base64'] as const).flatMap((notation): Change[] => {
    const [x, y, z] = ['x', 'y', 'z'].map((text) => Buffer.from(text).toString(notation))
    return [
      [`put ${x} ${y} --${notation}`, 'get x', /^y$/],
      [`cas ${x} ${y} ${z} --${notation}`, 'get x', /^z$/],
      [`copy ${x} ${y} --${notation}`, 'get y', /^z$/],
      [`move ${y} ${z} --${notation}`, 'get z', /^z$/],
      [`delete ${z} --${notation}`, 'count z', /^0$/],
      [`quota set ${x} --keys 9 --${notation}`, 'quota ls', /^x /m],
      [`quota rm ${x} --${notation}`, 'quota ls', /^No /],
    ]
  }),
  ['export a keys.jsonl', contentOf('keys.jsonl'), /"a"/],
  ['export b keys.jsonl --force', contentOf('keys.jsonl'), /"b"/],
  ['import documents.json --format yaml --document 2 --prefix in/', 'get in/name', /^second$/],
  ['delete --prefix in/', 'count in/', /^0$/],
  ['put nightly/done 7', 'job ls', /nightly +done/],
  ['job forget nightly', 'count nightly', /^0$/],
  ['delete --all', 'count', /^0$/],
  ['compact $REVISION', 'get a --revision 2', /compacted/],
]

const OPERATIONS: readonly Change[] = [
  ['quota set q --bytes 7KiB', 'quota ls --json', /7168/],
  ['quota set q --keys 777 --log-only', 'quota ls', /777.*log/],
  ['quota set --all --keys 888', 'quota ls', /all keys.*888/],
  ['quota rm --all', 'quota ls --json', /^(?!.*888)/],
  ['rate-limit set web --requests 777', 'rate-limit ls', /777/],
  ['rate-limit set web --bytes 7MiB --log-only', 'rate-limit ls', /7.00 MiB +log/],
  ['rate-limit rm web', 'rate-limit ls', /^No /],
  ['log-level fatal --node n1', 'log-level', /fatal/],
  ['keygen age.key', contentOf('age.key'), /AGE-SECRET-KEY/],
  ['archive start archive --archive-lag 7s --keep 9d', 'archive status', /within 7.* for 9/],
  ['archive start archive --encrypt-to $KEY', 'archive status', /age1/],
  ['archive start archive --no-encryption', 'archive status', /Not encrypted/],
  ['archive stop', 'archive status', /is off/],
  ['backup saved', filesIn('.'), /saved/],
  ['backup saved --encrypt-to $KEY --force', contentOf('saved'), /^age-encryption/],
  [
    'backup etcd.db --format etcd --from saved --identity age.key',
    contentOf('etcd.db'),
    /^[^]{16}\xed\xda\f\xed/,
  ],
  ['restore saved --identity age.key --dir local --nodes 2', filesIn('local'), /n1 n2$/],
  [
    'restore etcd.db --node a --members a --data a --cluster-name west --first-revision 777',
    filesIn('a'),
    /identity/i,
  ],
  ['backup stopped --data a', 'backup verify stopped --json', /^(?=.*"west")(?=.*"revision":777)/],
  ['certs init --dir pki --node a=localhost --client b --days 9', certificates, /^a:9 .* client-b:9$/],
  ['certs new-node d=localhost --dir pki --days 8', certificates, / d:8/],
  ['certs new-client e --dir pki --days 70', certificates, /client-e:70/],
  ['certs renew --dir pki --days 50', certificates, /^a:50 .*client-e:70/],
  ['certs renew --dir pki --days 60 --all', certificates, /client-e:60/],
  ['certs revoke a --dir pki', certificates, /^ca:/],
]

const BINDING = 'sso --role web --claim a=b --claim-prefix c=d'

const ACCESS: readonly Change[] = [
  ['role add web', 'role', /web +none/],
  ['role grant web read a/ --prefix', 'role', /read +a\/ --prefix/],
  ['role revoke web a/ --prefix', 'role', /web +none/],
  ['role grant web write --all', 'role', /web +write/],
  ['role revoke web --all', 'role', /web +none/],
  ['user add root old', 'user', /^root/m],
  ['user add ada --no-password', 'user', /^ada/m],
  ['user grant ada web', 'user', /^ada +web/m],
  ['user revoke ada web', 'user', /^ada *$/m],
  ['user delete ada', 'user', /roles\nroot.*\nAccess/],
  ['issuer add sso --url $ISSUER --audience shop', 'issuer ls', /sso +http\S+ +shop +discovered/],
  ['issuer add sso --url $ISSUER --audience shop --jwks-url $ISSUER/jwks', 'issuer ls', /\/jwks/],
  ['issuer add sso --url $ISSUER --audience shop --jwks jwks.json', 'issuer ls', /stored/],
  [`issuer bind ${BINDING}`, 'issuer ls', /web +--claim a=b --claim-prefix c=d/],
  [`issuer unbind ${BINDING}`, 'issuer ls', /No bindings/],
  ['issuer rm sso', 'issuer ls', /No issuers/],
  ['role delete web', 'role --json', /^(?!.*web)/],
  ['auth enable', 'auth status --user root:old', /is on/],
  ['user password root new --user root:old', 'auth status --user root:new', /^access control is on$/],
  ['auth disable --user root:new', 'auth status', /is off/],
]

const MEMBERS: readonly Change[] = [
  ['members promote n2', 'members', /n2 +voter/],
  ['members add n3 --peer-address $UNUSED --client-address $UNUSED', 'members', /n3 +learner +(\S+) +\1/],
  ['members update n3 --client-address $N1', 'members', /n1 +\w+ +(\S+) [^]*n3 +learner +\1/],
  ['members update n3 --peer-address $OTHER --client-address $OTHER', 'members', /n3 +learner +(\S+) +\1/],
  ['members remove n3', 'members', /n2.*$/],
  ['transfer-leader n2', 'members', /n2 +leader/],
]

/** Flags that the library carries out, each with the calls that it must lead to. */
const CALLS: readonly (readonly [line: string, calls: RegExp])[] = [
  ['put a 1 --fast', /"fast":true/],
  ['delete --all --batches', /deleteInBatches/],
  ['lock a --ttl 7s --wait 0s --permits 3 -- true', /^(?=.*"ttlMs":7000)(?=.*"waitMs":0)(?=.*"permits":3)/],
  ['lock a --mode shared -- true', /"mode":"shared"/],
  ['lock a --max-hold 8s -- true', /"maxHoldMs":8000/],
  ['once a --remember 1d --max-hold 8s -- true', /"maxHoldMs":8000/],
  ['once a --ttl 7s --wait 0s --remember 9s -- true', /^(?=.*"ttlMs":7000)(?=.*"waitMs":0)(?=.*:9000)/],
  ['elect a --ttl 7s --wait 0s --value me', /^(?=.*"ttlMs":7000)(?=.*"waitMs":0)(?=.*"me")/],
  ['members add n1 --peer-address n1:8001 --force', /"force":true/],
  ['members promote n1 --force', /"force":true/],
  ['members remove n1 --force', /"force":true/],
  ['members replace n1 --learner --force', /^(?!.*"voter").*"replace".*"force":true/],
  ['auth enable --force', /"force":true/],
  ['auth disable --force', /"force":true/],
  ['user delete ada --force', /"force":true/],
  ['user revoke ada root --force', /"force":true/],
  ['user token --ttl 7s', /"ttlMs":7000/],
  ['issuer add k8s --url urn:k8s --audience shop --kubernetes', /"kubernetes":true/],
  ['issuer add sso --url urn:sso --audience shop --ca documents.json', /"ca":"name: first/],
]

const REFUSED: readonly (readonly [line: string, message: RegExp])[] = [
  ['follow --force', /requires --promote/],
  ['lock a --prefix a --limit 1 --waiters 1 -- true', /only to `balsa lock ls`/],
  ['recover --data a --force-new-cluster --set-aside', /cannot be used with/],
  ['recover --data a --force-new-cluster --rebuild', /cannot be used with/],
  ['cluster start --dir named --base-port 0 --cluster-name other', /cannot be renamed/],
]

/** What needs damaged data, a second cluster or processes, by the test that sets that up. */
const ELSEWHERE: Readonly<Record<string, readonly string[]>> = {
  'cli/keys/times.slow': ['export --at --revision', 'watch --batch'],
  'api/etcd/snapshot.slow': ['backup --disable-auth'],
  'api/etcd/snapshot-restore.slow': ['restore --final --root-password'],
  'chaos/local.slow': ['cluster start --relay'],
  'cli/access/lockout.slow': ['recover --yes --root-password'],
  'cli/backup/archive-reading.slow': ['restore --at --revision --base --restore-point'],
  'cli/backup/standby-data.slow': ['backup', 'recover', 'restore'].map(
    (name) => `${name} --allow-incomplete`,
  ),
  'cli/cluster/cluster.slow': ['cluster start --nodes'],
  'cli/cluster/cluster-members': ['cluster add --dir', 'cluster remove --dir --force'],
  'cli/cluster/cluster-tls.slow': ['cluster start --tls'],
  'cli/effects': ['clients kill'],
  'cli/keys/import': ['import --dry-run'],
  'cli/keys/lease': ['lease revoke'],
  'cli/keys/once.slow': ['once --lock --trust-exit-code --no-details --grace'],
  'cli/keys/undo.slow': ['import --skip-conflicts'],
  'cli/keys/wrapped-command.slow': ['lock --grace', 'elect --grace'],
  'cluster/long/damage': ['recover --set-aside --rebuild'],
  'evidence/data-directory.slow': ['backup --allow-lost-log', 'recover --allow-lost-log'],
  'requests/tokens/cluster.slow': ['user revoke-token', 'auth withdraw-key'],
  'standby/recovery.slow': ['follow --prefix --promote --recopy'],
}

const READS =
  /^(get|history|changes|count|watch|top|du|health|clients|members|user|role|check|completion)$|\b(ls|keys|status|show|slow|verify|explain)$|^archive (log|get)$/
/** They run until they are stopped, or take a node's settings. For those, see test/packages/entry-points.slow.test.ts. */
const PROGRAMS = /^(init|serve|shell|chaos|maelstrom)$/

/** The words of a command line, with its variables replaced. */
async function expand(line: string, endpoint: string, given: Record<string, string>): Promise<string[]> {
  const variables = { ...given }
  if (line.includes('$KEY')) variables['KEY'] = (await balsa('keygen', '--public', 'age.key')).text.trim()
  if (line.includes('$REVISION')) {
    const { text } = await balsa('--endpoints', endpoint, 'put', 'a', '1')
    variables['REVISION'] = /\d+/.exec(text)![0]
  }
  return line.replaceAll(/\$(\w+)/g, (_, name: string) => variables[name]!).split(' ')
}

async function check(changes: readonly Change[], endpoint: string, variables = {}): Promise<void> {
  const run = (args: readonly string[]) => balsa('--endpoints', endpoint, '--timeout', '30s', ...args)
  for (const [line, probe, effect] of changes) {
    const observe = async (): Promise<string> => {
      if (typeof probe === 'function') return probe()
      const { text, errors } = await run(probe.split(' '))
      return (text || errors).trim()
    }
    const args = await expand(line, endpoint, variables)
    if (/--(force|overwrite)$/.test(line)) await run(args.slice(0, -1))
    assert.doesNotMatch(await observe(), effect)
    const { exitCode, errors } = await run(args)
    assert.equal(exitCode, 0, `${line}: ${errors}`)
    assert.match(await observe(), effect)
  }
}

describe('the commands that change something', () => {
  process.chdir(temporaryDirectory())
  writeFileSync('documents.json', 'name: first\n---\nname: second\n')
  before(async () => {
    const [port] = await reservePorts(1)
    mkdirSync('named')
    const named = {
      dir: resolve('named'),
      clusterName: 'named',
      nodes: 1,
      basePort: port!,
      self: [],
      env: {},
    }
    writeClusterFile('named', {
      clusterName: 'named',
      nodes: layoutCluster(named).map((node) => fileEntry(node, null)),
    })
  })

  it('are all listed here, with all their flags', async () => {
    const { context } = fakeWorld()
    const program = newProgram(context)
    await addCommands(program, { context, exitCode: 0 }, COMMANDS)
    const below = ({ commands }: Command): Command[] => commands.flatMap((each) => [each, ...below(each)])
    const tested = [...KEYS, ...OPERATIONS, ...ACCESS, ...MEMBERS, ...CALLS, ...REFUSED].map(([line]) => line)
    const lines = [...tested, ...Object.values(ELSEWHERE).flat(), 'keygen --public'].map((line) => `${line} `)
    const missing = below(program).flatMap((command) => {
      const name = fullNameOf(command)
      if (READS.test(name) || PROGRAMS.test(name)) return []
      const own = lines.filter((line) => line.startsWith(`${name} `)).join('')
      const flags = command.options.filter(({ long }) => !own.includes(` ${long} `))
      return own === '' ? name : flags.map(({ long }) => `${name} ${long}`)
    })
    assert.deepEqual(missing, [])
    for (const [file, covered] of Object.entries(ELSEWHERE)) {
      const source = readFileSync(new URL(`../${file}.test.ts`, import.meta.url), 'utf8')
      for (const word of covered.join(' ').split(' ')) assert.ok(source.includes(word), `${word} in ${file}`)
    }
  })

  it('change keys', async () => {
    await using node = await startLiveNode()
    await allFeatures([node])
    await check(KEYS, node.clientAddress)
  })

  it('change limits, archives and files', async () => {
    await using node = await startLiveNode()
    await allFeatures([node])
    await check(OPERATIONS, node.clientAddress)
    const again = 'certs new-client e --dir pki'.split(' ')
    assert.equal((await balsa(...again)).errors, '')
    assert.match(
      (await balsa(...again, '--days', '5')).errors,
      /--days does not change the existing client-e/,
    )
  })

  it('change access control', async () => {
    await using provider = await IdentityProvider.start()
    writeFileSync('jwks.json', JSON.stringify({ keys: [provider.publicKey] }))
    await using node = await startLiveNode()
    await allFeatures([node])
    await check(ACCESS, node.clientAddress, { ISSUER: provider.url })
  })

  it("change members, but not a running node's client address", async () => {
    const times = { heartbeatMs: '100', electionMs: '1000' }
    await using n1 = await startLiveNode(times)
    await using n2 = await startLiveNode({ ...times, id: 'n2', join: n1.clientAddress, joinAs: 'learner' })
    const members = (...args: string[]) => balsa('--endpoints', n1.clientAddress, 'members', ...args)
    await until('n2 to catch up', async () => /n2.*up to date/.test((await members()).text))
    const [UNUSED, OTHER] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
    for (const args of [
      ['update', 'n1'],
      ['update', 'n2'],
      ['add', 'n2', '--peer-address', n2.peerAddress],
    ]) {
      const { exitCode, errors } = await members(...args, '--client-address', UNUSED!)
      assert.equal(exitCode, 2)
      assert.match(errors, /restart it with --advertise/)
    }
    assert.equal((await members('update', 'n2', '--client-address', n2.clientAddress)).exitCode, 0)
    await check(MEMBERS, n1.clientAddress, { UNUSED, OTHER, N1: n1.clientAddress })
  })

  it("change the leader's own peer address, although that may cause an election", async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'moved')
    await allFeatures(cluster.nodes)
    const { id, peerAddress } = (await cluster.client.members()).find(({ leader }) => leader)!
    const address = peerAddress.replace('127.0.0.1', 'localhost')
    const { exitCode, errors, text } = await balsa(
      ...['members', 'update', id, '--peer-address', address],
      ...['--endpoints', cluster.addresses.join()],
    )
    assert.equal(exitCode, 0, errors)
    assert.ok(text.includes(address), text)
  })

  it('say why a replaced member does not regain its vote', async () => {
    let calls = 0
    const changeMembers = (): Promise<Member[]> =>
      ++calls === 1 || calls > 6
        ? Promise.resolve([])
        : Promise.reject(new UnavailableError('n2 needs 512 MiB'))
    const world = fakeWorld({ methods: { changeMembers } })
    assert.equal(await world.run('members', 'replace', 'n2'), 0)
    assert.equal(world.stderr.text.match(/waiting to promote n2: n2 needs 512 MiB/g)?.length, 1)
  })

  for (const [line, calls] of CALLS) {
    it(`pass on ${line}`, async () => {
      const list = () => Promise.resolve([{ id: 'n1' } as Member])
      const world = fakeWorld({
        methods: { members: list, changeMembers: list, count: () => Promise.resolve(1) },
      })
      await world.run(...line.split(' '))
      assert.match(JSON.stringify(world.calls), calls)
    })
  }

  for (const [line, message] of REFUSED) {
    it(`refuse ${line}`, async () => {
      const world = fakeWorld()
      assert.equal(await world.run(...line.split(' ')), 2, world.stderr.text)
      assert.match(world.stderr.text, message)
    })
  }
})
