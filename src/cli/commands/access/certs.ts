import { readdirSync } from 'node:fs'
import { basename } from 'node:path'
import { Option, type Command } from 'commander'
import {
  CertificateDirectory,
  formatDate,
  RENEWAL_DAYS,
  type CertificateFiles,
} from '../../certs/certificate-directory.ts'
import { parseClient, parseNode, type Subject } from '../../certs/subject.ts'
import { quote } from '../../input/shell-words.ts'
import { write, type Invocation } from '../../context.ts'
import { warn } from '../../mistakes.ts'
import { withOptionErrors, parseCount, parseDirectory } from '../../input/option-values.ts'

const DIR_OPTION = [
  '--dir <dir>',
  'directory for the CA and the certificates',
  parseDirectory,
  'certs',
] as const

/** The certificates that `certs init` creates by default: enough for a cluster on one machine. */
const DEFAULT_SUBJECTS: readonly Subject[] = [...['n1', 'n2', 'n3'].map(parseNode), parseClient('root')]

/** Width of the file name column. */
const FILE_COLUMN_WIDTH = 26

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
      .option(...DIR_OPTION)
      .addOption(new Option('--days <n>', 'validity period in days').argParser(parseCount).default(365))
  const report = async (
    command: Command,
    directory: CertificateDirectory,
    { issued, words: output }: Outcome,
  ) => {
    const { json } = command.optsWithGlobals<{ json?: boolean }>()
    const result = { authority: directory.authority, certificates: issued }
    await write(invocation.context.stdout, json ? `${JSON.stringify(result)}\n` : output)
  }

  const init = add('init', 'create a CA and certificates for nodes and clients; existing files are kept')
    .addOption(
      new Option(
        '--node <id=host,…>',
        'node id and its host names or IP addresses; repeatable (default: n1, n2 and n3 on localhost)',
      ).argParser(repeatable(parseNode)),
    )
    .addOption(
      new Option('--client <name>', 'client name; repeatable (default: root)').argParser(
        repeatable(parseClient),
      ),
    )
  init.action(async ({ dir, node = [], client = [] }: Flags & { node?: Subject[]; client?: Subject[] }) => {
    const directory = await CertificateDirectory.init(dir)
    const requested = [...node, ...client]
    const issued = await ensureCertificates(
      directory,
      requested.length === 0 ? DEFAULT_SUBJECTS : requested,
      init,
      invocation,
    )
    await report(init, directory, { issued, words: formatInitSummary(directory, issued) })
  })

  const addIssueCommand = (
    name: string,
    description: string,
    argument: string,
    parse: (text: string) => Subject,
  ): void => {
    const command = add(name, description).argument(argument, '', (text: string) =>
      withOptionErrors(() => parse(text)),
    )
    command.action(async (subject: Subject, { dir }: Flags) => {
      const directory = CertificateDirectory.open(dir)
      const issued = await ensureCertificates(directory, [subject], command, invocation)
      await report(command, directory, {
        issued,
        words: `${formatCertificates(issued)}\n${formatExamples(directory, issued)}`,
      })
    })
  }
  addIssueCommand('new-node', 'create a certificate for a new node', '<id=host,…>', parseNode)
  addIssueCommand('new-client', 'create a certificate for a new client', '<name>', parseClient)

  const revoke = certs
    .command('revoke')
    .description('revoke a node or client certificate and delete its files')
    .argument('<name>', 'file name without the extension, such as n1 or client-app')
    .option(...DIR_OPTION)
  revoke.action(async (name: string, { dir }: Flags) => {
    const directory = CertificateDirectory.open(dir)
    const revoked = await directory.revoke(name)
    await report(revoke, directory, { issued: [revoked], words: formatRevokeSummary(directory, revoked) })
  })

  const renew = add('renew', `renew certificates that expire within ${RENEWAL_DAYS} days`).option(
    '--all',
    'renew all certificates, regardless of expiry',
  )
  renew.action(async ({ dir, days, all = false }: Flags & { all?: boolean }) => {
    const directory = CertificateDirectory.open(dir)
    const issued = await directory.renew({ days, all })
    const output =
      issued.length === 0
        ? `No certificates expire within ${RENEWAL_DAYS} days.\n`
        : `${formatCertificates(issued)}\nThe keys are unchanged. Copy each .crt over the old one; running nodes reload it automatically.\n`
    await report(renew, directory, { issued, words: output })
  })
}

interface Outcome {
  readonly issued: readonly CertificateFiles[]
  readonly words: string
}

async function ensureCertificates(
  directory: CertificateDirectory,
  subjects: readonly Subject[],
  command: Command,
  { context }: Invocation,
): Promise<CertificateFiles[]> {
  const { days } = command.opts<Flags>()
  const existing = readdirSync(directory.path)
  const files: CertificateFiles[] = []
  for (const subject of subjects) files.push(await directory.ensure(subject, days))
  const kept = files.map(({ certificate }) => basename(certificate)).filter((name) => existing.includes(name))
  if (kept.length > 0 && command.getOptionValueSource('days') === 'cli')
    await warn(
      context,
      `--days does not change the existing ${kept.join(', ')}: see \`balsa help certs renew\``,
    )
  return files
}

function formatInitSummary(directory: CertificateDirectory, issued: readonly CertificateFiles[]): string {
  const { certificate, key, list } = directory.authority
  const [crt, secret, revoked] = [certificate, key, list].map((path) =>
    basename(path).padEnd(FILE_COLUMN_WIDTH),
  )
  return `The files are in ${directory.path}. Keep the .key files secret.

  ${crt} the certificate authority (CA): copy it to every node and client
  ${secret} the CA's signing key: nodes do not need it, so store it elsewhere
  ${revoked} the revocation list, initially empty: copy it to every node
${formatCertificates(issued)}
Each node needs only ca.crt, ca.crl and its own two files. Each client needs only ca.crt and its own two files.
${formatExamples(directory, issued)}`
}

/** The next steps after a certificate is revoked. */
function formatRevokeSummary(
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
function formatCertificates(issued: readonly CertificateFiles[]): string {
  return issued
    .map(({ kind, name, hosts, certificate, until }) => {
      const files = basename(certificate).replace(/crt$/, '{crt,key}').padEnd(FILE_COLUMN_WIDTH)
      const validFor = kind === 'node' ? `, valid for ${[name, ...hosts].join(', ')}` : ''
      return `  ${files} ${kind} ${name}${validFor}; expires ${formatDate(until)}\n`
    })
    .join('')
}

/** Example commands that use the certificates. */
function formatExamples({ authority }: CertificateDirectory, issued: readonly CertificateFiles[]): string {
  const [ca, list] = [quote(authority.certificate), quote(authority.list)]
  const flags = ({ certificate, key }: CertificateFiles, prefix: string): string =>
    `--${prefix}tls-cert ${quote(certificate)} --${prefix}tls-key ${quote(key)} --${prefix}tls-ca ${ca}`
  const node = issued.find(({ kind }) => kind === 'node')
  const client = issued.find(({ kind }) => kind === 'client')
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
function repeatable(parse: (text: string) => Subject): (text: string, previous?: Subject[]) => Subject[] {
  return (text, previous = []) => [...previous, withOptionErrors(() => parse(text))]
}
