// A node's settings, as the options of `balsa serve` and `balsa init`.
import { type Command, Option } from 'commander'
import { ConfigurationError } from '../../../common/errors.ts'
import { parseJson } from '../../../common/json.ts'
import { TextError } from '../../../common/text.ts'
import {
  type ConfigFile,
  type ConfigSources,
  resolveConfig,
  type ResolvedConfig,
} from '../../../config/config.ts'
import { flagOf, SETTING_KEYS, SETTINGS } from '../../../config/settings.ts'
import { describeInvisible } from '../../../config/spelling.ts'
import { environmentName } from '../../../config/variables.ts'
import type { CliContext } from '../../context.ts'
import { readText } from '../../input/text-input.ts'

/** The headings of the help, each with the settings under it. A setting belongs to the first that matches. */
const HELP_GROUPS: readonly (readonly [heading: string, keys: RegExp])[] = [
  ['Options:', /^(id|data|memory|cors|consoleAddresses)$|listen$|advertise$/i],
  [
    'Cluster:',
    /^(peers|join|joinAs|bootstrap|selfRepair|voters|removeAfterMs|leaderPriority|clusterName)$|Feature|Handover/,
  ],
  ['TLS:', /^(tls|peerTls|insecure)/],
  ['Standby:', /^follow/],
  ['History:', /history|autoCompaction/i],
  ['Logs and metrics:', /^(logLevel|audit|slowMs)$|metrics/i],
  ['Limits:', /^(max(Key|Value|Request)Bytes|maxTxnOps|maxConnections|minFreeBytes)$/],
  ['Advanced (the defaults suit most clusters):', /./],
]

export function addSettings(command: Command, { hidden = false } = {}): void {
  command
    .configureHelp({ showGlobalOptions: false })
    .addOption(new Option('--config <file>', 'JSON configuration file (or BALSA_CONFIG)'))
  const groupOf = (key: string): number => HELP_GROUPS.findIndex(([, keys]) => keys.test(key))
  for (const key of SETTING_KEYS.toSorted((a, b) => groupOf(a) - groupOf(b))) {
    if (!hidden) command.optionsGroup(HELP_GROUPS[groupOf(key)]![0])
    const flag = flagOf(key)
    const { placeholder, description, defaultText } = SETTINGS[key]
    const help = `${description} Default: ${defaultText.replaceAll('`', '')}. (${environmentName(flag)})`
    const option =
      placeholder === 'on|off'
        ? new Option(`--${flag} [${placeholder}]`, help).preset('on')
        : new Option(`--${flag} <${placeholder}>`, help)
    // Collect all values, so that a repeated setting is an error instead of being silently overridden.
    command.addOption(
      option.hideHelp(hidden).argParser((text, previous: string[] | undefined = []) => [...previous, text]),
    )
  }
}

/** Throws ConfigurationError. */
export async function configOf(command: Command, context: CliContext): Promise<ResolvedConfig> {
  // The program's global options consume --tls-ca, --tls-cert and --tls-key first.
  const options = command.optsWithGlobals<
    { readonly config?: string } & NonNullable<ConfigSources['flags']>
  >()
  const flags = Object.fromEntries(SETTING_KEYS.map((key) => [key, options[key]]))
  const { env, heapBytes } = context
  const file = await readConfigFile(options.config ?? (env.BALSA_CONFIG || undefined), context)
  const { bytes: memoryBytes, source: memorySource } = context.memoryLimit?.() ?? {}
  return resolveConfig({ flags, env, file, heapBytes, memoryBytes, memorySource })
}

async function readConfigFile(
  path: string | undefined,
  context: CliContext,
): Promise<ConfigFile | undefined> {
  if (path === undefined) return undefined
  const invisible = describeInvisible(path)
  if (invisible !== undefined) {
    throw new ConfigurationError(`The configuration file name contains ${invisible}. Remove it.`)
  }
  let text: string
  try {
    text = await readText(path, context)
  } catch (error) {
    const { message } = error as Error
    throw new ConfigurationError(`The configuration file ${message}. Check --config.`, { cause: error })
  }
  try {
    return { path, content: parseJson(text) }
  } catch (error) {
    const separator = error instanceof TextError ? ': ' : ' is not valid JSON: '
    throw new ConfigurationError(`${path}${separator}${(error as Error).message}`, { cause: error })
  }
}
