import { flagOf, SETTING_KEYS } from './settings.ts'
import { describeInvisible, nearest, withoutInvisible } from './spelling.ts'
import { environmentName, legacyName, SHARED_FLAGS, type Environment } from './variables.ts'

const LOGIN_FLAGS: readonly string[] = ['user', 'token', 'token-file']

/** Variables that Balsa uses internally or sets for child commands. */
const OWN_VARIABLES: readonly string[] = [
  ...['BALSA_EXECUTABLE', 'BALSA_LOCAL_MANAGER', 'BALSA_NODE', 'BALSA_SAVED_NODE_OPTIONS', 'BALSA_SHARED'],
  ...['BALSA_COMMAND_ID', 'BALSA_LOCK_TOKEN', 'BALSA_TYPE', 'BALSA_KEY', 'BALSA_REVISION', 'BALSA_TIME'],
]

/** Kubernetes sets these for each service of a namespace, and also `NAME_PORT=tcp://…`. */
const SERVICE_VARIABLE = /_SERVICE_(HOST|PORT)(_|$)|_PORT_\d+_(TCP|UDP|SCTP)(_|$)/

/** Names that other programs use for a setting. */
const ALIASES: Readonly<Record<string, string>> = { BALSA_NAME: 'BALSA_ID', BALSA_NODE_NAME: 'BALSA_ID' }

/**
 * Describes each unknown variable that resembles one of Balsa's. If the real setting is also given, the lookalike is
 * assumed to belong to something else. A command leaves a node's settings to the node, because it cannot see which of
 * them are given as flags or in a file.
 *
 * @param isGiven true for a flag whose value comes from somewhere other than a variable
 */
export function misspelledVariables(
  env: Environment,
  reader: 'server' | 'client',
  isGiven: (flag: string) => boolean,
): string[] {
  const suspects = Object.keys(env).filter(
    (name) => withoutInvisible(name).startsWith('BALSA_') && env[name] && !isOtherVariable(name, env[name]),
  )
  if (suspects.length === 0) return []
  const ofClient = variablesOf(['endpoints', 'identity', ...LOGIN_FLAGS, ...SHARED_FLAGS], 'client')
  const ofServer = variablesOf([...SETTING_KEYS.map(flagOf), 'config', ...LOGIN_FLAGS], 'server')
  const [own, others] = reader === 'server' ? [ofServer, ofClient] : [ofClient, ofServer]
  const known = [...own.keys(), ...others.keys()]
  const isSet = (flag: string): boolean =>
    isGiven(flag) || own.entries().some(([name, each]) => each === flag && env[name])
  return suspects.flatMap((name) => {
    const visible = withoutInvisible(name)
    if (known.includes(name)) return []
    if (own.has(visible))
      return `the environment variable name ${visible} contains ${describeInvisible(name)}; remove it`
    const intended = suggestVariable(visible, known, [...own.keys()]) ?? ''
    const flag = own.get(intended)
    if (flag === undefined || (LOGIN_FLAGS.includes(flag) ? LOGIN_FLAGS : [flag]).some(isSet)) return []
    return `environment variable ${name} is not a setting: did you mean ${intended}? Rename it, or unset it`
  })
}

function isOtherVariable(name: string, value: string): boolean {
  const isServiceUrl = name.endsWith('_PORT') && /^(tcp|udp|sctp):\/\//.test(value)
  return isServiceUrl || SERVICE_VARIABLE.test(name) || OWN_VARIABLES.includes(name)
}

/** Maps each variable to its flag. */
function variablesOf(flags: readonly string[], reader: 'server' | 'client'): Map<string, string> {
  const namesOf = (flag: string): string[] => [environmentName(flag, reader), legacyName(flag) ?? []].flat()
  return new Map(flags.flatMap((flag) => namesOf(flag).map((name) => [name, flag] as const)))
}

/**
 * A variable with a similar name, apart from a first word such as `NODE`. Any other word makes it somebody else's, unless
 * the setting decides which cluster a node is in, or who can reach it.
 */
function suggestVariable(
  given: string,
  known: readonly string[],
  own: readonly string[],
): string | undefined {
  if (/^BALSA_[UGP]ID$/.test(given)) return undefined
  const stripped = given.replace(/^BALSA_(NODE|SERVER|CLIENT|CLUSTER|INITIAL)_/, 'BALSA_')
  const similar = ALIASES[given] ?? nearest(given, known) ?? known.find((name) => name === stripped)
  if (similar !== undefined && own.includes(similar)) return similar
  const words = given.split('_')
  const contained = own.filter(
    (name) =>
      /_(JOIN|PEERS|TLS_CLIENT_AUTH)$/.test(name) && name.split('_').every((word) => words.includes(word)),
  )
  return contained.sort((a, b) => b.length - a.length)[0]
}
