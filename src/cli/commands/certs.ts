import { basename } from 'node:path'
import { Option, type Command } from 'commander'
import {
  CertificateDirectory,
  dayOf,
  RENEWAL_DAYS,
  type CertificateFiles,
} from '../certs/certificate-directory.ts'
import { parseClient, parseNode, type Subject } from '../certs/subject.ts'
import { quote } from '../shell-words.ts'
import { write, type Invocation } from '../context.ts'
import { checked, parseCount, parseDirectory } from '../option-values.ts'

const DIR = ['--dir <dir>', 'directory for the CA and the certificates', parseDirectory, 'certs'] as const

/** The certificates that `certs init` creates by default: enough for a cluster on one machine. */
const USUAL: readonly Subject[] = [...['n1', 'n2', 'n3'].map(parseNode), parseClient('root')]

/** Width of the file name column. */
const WIDTH = 26

interface Flags {
  readonly dir: string
  readonly days: number
}

/** `balsa certs`: manages a private CA, and certificates for nodes and clients. */
export function addCerts(program: Command, invocation: Invocation): void {
  const certs = program
    .command('certs')
    .description('create a certificate authority (CA) and TLS certificates')
  const add = (name: string, description: string): Command =>
    certs
      .command(name)
      .description(description)
      .option(...DIR)
      .addOption(
        new Option('--days <n>', 'validity period in days').argParser(parseCount).default(365),
      )
  const say = async (command: Command, directory: CertificateDirectory, { made, words }: Outcome) => {
    const { json } = command.optsWithGlobals<{ json?: boolean }>()
    const result = { authority: directory.authority, certificates: made }
    await write(invocation.context.stdout, json ? `${JSON.stringify(result)}\n` : words)
  }

  const init = add('init', 'create a CA and certificates for nodes and clients; existing files are kept')
    .addOption(
      new Option(
        '--node <id=host,…>',
        'node id and its host names or IP addresses; repeatable (default: n1, n2 and n3 on localhost)',
      ).argParser(each(parseNode)),
    )
    .addOption(
      new Option('--client <name>', 'client name; repeatable (default: root)').argParser(
        each(parseClient),
      ),
    )
  init.action(
    async ({ dir, days, node = [], client = [] }: Flags & { node?: Subject[]; client?: Subject[] }) => {
      const directory = await CertificateDirectory.init(dir)
      const asked = [...node, ...client]
      const made = await provide(directory, asked.length === 0 ? USUAL : asked, days)
      await say(init, directory, { made, words: introduction(directory, made) })
    },
  )

  const one = (
    name: string,
    description: string,
    argument: string,
    parse: (text: string) => Subject,
  ): void => {
    const command = add(name, description).argument(argument, '', (text: string) =>
      checked(() => parse(text)),
    )
    command.action(async (subject: Subject, { dir, days }: Flags) => {
      const directory = CertificateDirectory.open(dir)
      const made = await provide(directory, [subject], days)
      await say(command, directory, { made, words: `${listed(made)}\n${usage(directory, made)}` })
    })
  }
  one('new-node', 'create a certificate for a new node', '<id=host,…>', parseNode)
  one('new-client', 'create a certificate for a new client', '<name>', parseClient)

  const revoke = certs
    .command('revoke')
    .description('revoke a node or client certificate and delete its files')
    .argument('<name>', 'file name without the extension, such as n1 or client-app')
    .option(...DIR)
  revoke.action(async (name: string, { dir }: Flags) => {
    const directory = CertificateDirectory.open(dir)
    const revoked = await directory.revoke(name)
    await say(revoke, directory, { made: [revoked], words: farewell(directory, revoked) })
  })

  const renew = add('renew', `renew certificates that expire within ${RENEWAL_DAYS} days`).option(
    '--all',
    'renew all certificates, regardless of expiry',
  )
  renew.action(async ({ dir, days, all = false }: Flags & { all?: boolean }) => {
    const directory = CertificateDirectory.open(dir)
    const made = await directory.renew({ days, all })
    const words =
      made.length === 0
        ? `No certificates expire within ${RENEWAL_DAYS} days.\n`
        : `${listed(made)}\nThe keys are unchanged. Copy each .crt over the old one; running nodes reload it automatically.\n`
    await say(renew, directory, { made, words })
  })
}

interface Outcome {
  readonly made: readonly CertificateFiles[]
  readonly words: string
}

async function provide(
  directory: CertificateDirectory,
  subjects: readonly Subject[],
  days: number,
): Promise<CertificateFiles[]> {
  const files: CertificateFiles[] = []
  for (const subject of subjects) files.push(await directory.provide(subject, days))
  return files
}

function introduction(directory: CertificateDirectory, made: readonly CertificateFiles[]): string {
  const { certificate, key, list } = directory.authority
  const [crt, secret, revoked] = [certificate, key, list].map((path) => basename(path).padEnd(WIDTH))
  return `The files are in ${directory.path}. Keep the .key files secret.

  ${crt} the certificate authority (CA): copy it to every node and client
  ${secret} the CA's signing key: nodes do not need it, so store it elsewhere
  ${revoked} the revocation list, initially empty: copy it to every node
${listed(made)}
Each node needs only ca.crt, ca.crl and its own two files. Each client needs only ca.crt and its own two files.
${usage(directory, made)}`
}

/** The next steps after a certificate is revoked. */
function farewell(
  { path, authority }: CertificateDirectory,
  { kind, name, hosts }: CertificateFiles,
): string {
  const subject = hosts.length === 0 ? name : `${name}=${hosts.join(',')}`
  return `Revoked the certificate of ${kind} ${name} and deleted its files.
Copy ${authority.list} over the old one on every node; running nodes reload it automatically.
To create a new key and certificate: balsa certs new-${kind} ${quote(subject)} --dir ${quote(path)}
`
}

/** Formats one line per certificate. */
function listed(made: readonly CertificateFiles[]): string {
  return made
    .map(({ kind, name, hosts, certificate, until }) => {
      const files = basename(certificate).replace(/crt$/, '{crt,key}').padEnd(WIDTH)
      const where = kind === 'node' ? `, valid for ${[name, ...hosts].join(', ')}` : ''
      return `  ${files} ${kind} ${name}${where}; expires ${dayOf(until)}\n`
    })
    .join('')
}

/** Example commands that use the certificates. */
function usage({ authority }: CertificateDirectory, made: readonly CertificateFiles[]): string {
  const [ca, list] = [quote(authority.certificate), quote(authority.list)]
  const flags = ({ certificate, key }: CertificateFiles, prefix: string): string =>
    `--${prefix}tls-cert ${quote(certificate)} --${prefix}tls-key ${quote(key)} --${prefix}tls-ca ${ca}`
  const node = made.find(({ kind }) => kind === 'node')
  const client = made.find(({ kind }) => kind === 'client')
  const lines = [
    ...(node
      ? [
          `balsa serve --id ${node.name} …`,
          `  ${flags(node, '')} --tls-crl ${list}`,
          `  ${flags(node, 'peer-')} --peer-tls-crl ${list}`,
          '  --tls-client-auth on',
        ]
      : []),
    ...(client ? ['balsa status --endpoints https://HOST:7001', `  ${flags(client, '')}`] : []),
  ]
  return `For example:\n${lines.map((line) => `  ${line}\n`).join('')}`.replaceAll(/\n(?= {4})/g, ' \\\n')
}

/** Collects the values of a repeatable option. */
function each(parse: (text: string) => Subject): (text: string, before?: Subject[]) => Subject[] {
  return (text, before = []) => [...before, checked(() => parse(text))]
}
