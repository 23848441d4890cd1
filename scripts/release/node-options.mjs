// NODE_OPTIONS is usually meant for an application and its own Node.js, so the executable takes only a part of it.
// launcher.sh has the same lists.

/** The commands that may need a larger heap, or that connect to S3. */
const COMMANDS = ['serve', 'cluster', 'restore', 'archive', 'check']

const OPTIONS = [
  /^--max[-_]old[-_]space[-_]size(-percentage)?=\d+$/,
  /^--(inspect-port|dns-result-order)=/,
  /^--(enable-source-maps|use-openssl-ca|use-system-ca)$/,
]

/** @param {string | undefined} command */
export function acceptedOptions(command, nodeOptions = '') {
  if (!COMMANDS.includes(command ?? '')) return []
  return nodeOptions.split(/\s+/).filter((word) => OPTIONS.some((option) => option.test(word)))
}
