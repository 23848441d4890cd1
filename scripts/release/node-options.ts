// NODE_OPTIONS is usually meant for an application and its own Node.js, so the executable takes only a part of it.
// launcher.sh has the same lists.

/** The commands that may need a larger heap. */
export const HEAVY_COMMANDS = ['serve', 'cluster', 'restore', 'archive', 'check']

const HEAVY_OPTIONS = [
  /^--max[-_]old[-_]space[-_]size(-percentage)?=\d+$/,
  /^--inspect-port=/,
  /^--enable-source-maps$/,
]

/** Any command may need these to reach a node. */
const NETWORK_OPTIONS = [
  /^--use-(openssl|system)-ca$/,
  /^--dns-result-order=(ipv[46]first|verbatim)$/,
  /^--tls-min-v1\.3$/,
  /^--tls-cipher-list=[^"]+$/,
]

export function acceptedOptions(command: string, nodeOptions = ''): string[] {
  const options = [...NETWORK_OPTIONS, ...(HEAVY_COMMANDS.includes(command) ? HEAVY_OPTIONS : [])]
  return nodeOptions.split(/\s+/).filter((word) => options.some((option) => option.test(word)))
}

/** Applies the network options to this process, which was started without them. */
export function applyNetworkOptions(options: readonly string[]): void {
  const order = options.findLast((option) => option.startsWith('--dns-result-order='))?.split('=')[1]
  if (order !== undefined) process.getBuiltinModule('node:dns').setDefaultResultOrder(order as 'verbatim')
  const [ciphers] =
    options.findLast((option) => option.startsWith('--tls-cipher-list='))?.match(/(?<==).+/) ?? []
  if (ciphers !== undefined) process.getBuiltinModule('node:tls').DEFAULT_CIPHERS = ciphers
  if (options.includes('--tls-min-v1.3')) process.getBuiltinModule('node:tls').DEFAULT_MIN_VERSION = 'TLSv1.3'
  const replacesBundled = options.includes('--use-openssl-ca')
  if (!replacesBundled && !options.includes('--use-system-ca')) return
  const tls = process.getBuiltinModule('node:tls')
  const kinds = ['system', replacesBundled ? 'extra' : 'default'] as const
  tls.setDefaultCACertificates(kinds.flatMap((kind) => tls.getCACertificates(kind)))
}
