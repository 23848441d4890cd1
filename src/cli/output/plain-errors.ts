import { getSystemErrorMap } from 'node:util'

/** The library's prefix for errors, such as `putMany "a": ` or `changeRights: `. */
const METHOD_PREFIX = /^([a-z]+)[A-Za-z]*( (?:"(?:[^"\\]|\\.)*"|0x[\da-f]*…?|\d+)(?: and \d+ more)?)?: /

/** Names in the library's messages, with their equivalents on the command line. */
const LIBRARY_NAMES: ReadonlyMap<string, string> = new Map([
  ['putMany', 'put'],
  ['tls.ca', '--tls-ca'],
  ['tls.cert', '--tls-cert'],
  ['tls.key', '--tls-key'],
])

/** Replaces the library's method and option names in an error message, and drops the gRPC status. Quoted text is the user's, and is kept. */
export function withoutLibraryNames(message: string): string {
  return message
    .replace(METHOD_PREFIX, (_, verb: string, subject?: string) =>
      subject === undefined ? '' : `${verb === 'read' ? 'get' : verb}${subject}: `,
    )
    .replace(/ \((?:UNAVAILABLE|INTERNAL|UNKNOWN|CANCELLED|FAILED_PRECONDITION)\)$/, '')
    .replaceAll(
      /"(?:[^"\\]|\\.)*"|(?<!\S)(?:tls\.)?\w+(?![^\s,:])/g,
      (word) => LIBRARY_NAMES.get(word) ?? word,
    )
}

/** Replaces Node's wording of system errors, such as `ENOENT: no such file or directory, open 'a'`, wherever a message has it. */
export function withoutErrno(message: string): string {
  return message
    .replaceAll(/\bspawn (.+?) (E[A-Z\d]+)\b/g, (all, program: string, code: string) => {
      const reason = code === 'ENOENT' ? 'command not found' : describe(code)
      return reason === undefined ? all : `cannot run ${program}: ${reason}`
    })
    .replaceAll(
      /\b(E[A-Z\d]+): [a-z /-]+, [a-z]+(?: '(.*?)'(?: -> '.*?')?(?=$|[\s.,;)]))?/g,
      (all, code: string, path: string | undefined, at: number) => {
        const reason = describe(code)
        if (reason === undefined) return all
        const before = message.slice(0, at)
        // After "FILE cannot be written", the path would be that of a temporary file.
        return path === undefined || before.includes(path) || before.endsWith(' cannot be written: ')
          ? reason
          : `${path}: ${reason}`
      },
    )
    .replaceAll(
      /\b(?:connect|listen|bind|read|write|getaddrinfo) (E[A-Z_]+)\b(?:: [a-z ]+(?= ))?(?: ([\w.:-]*\w))?/g,
      (all, code: string, address: string | undefined, at: number) => {
        const reason = describe(code)
        if (reason === undefined) return all
        return address === undefined || message.slice(0, at).includes(address)
          ? reason
          : `${reason} (${address})`
      },
    )
}

function describe(code: string): string | undefined {
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') return 'cannot resolve the host name'
  if (code === 'EISDIR') return 'is a directory'
  return [...getSystemErrorMap().values()].find(([name]) => name === code)?.[1]
}
