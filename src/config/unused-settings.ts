import type { NodeConfig } from './config.ts'
import { flagOf, SETTINGS, type SettingKey } from './settings.ts'

/** Warns about settings that do nothing because of another one. Nodes may share a file, so they still start. */
export function unusedSettings(config: NodeConfig): string[] {
  const { autoCompaction, peers, peerTlsCert, scrubBytesPerSecond, selfRepair, tlsCert, voters } = config
  const unused = (key: SettingKey & keyof NodeConfig, reason: string): string[] =>
    config[key] === SETTINGS[key].defaultValue ? [] : [`--${flagOf(key)} has no effect ${reason}`]
  const warnings: string[] = []
  if (!selfRepair) warnings.push(...unused('removeAfterMs', 'without --self-repair on'))
  if (!selfRepair && voters !== peers.size) warnings.push(...unused('voters', 'without --self-repair on'))
  if (scrubBytesPerSecond === 0)
    warnings.push(...unused('scrubIntervalMs', 'with --scrub-bytes-per-second 0'))
  if ((peerTlsCert ?? tlsCert) === undefined) warnings.push(...unused('peerTlsShared', 'without TLS'))
  // Each of the other two settings implies this one.
  if (!autoCompaction && config.maxHistoryBytes !== Infinity)
    warnings.push(
      '--history-revisions, --history-ms and --max-history-bytes have no effect with --auto-compaction off',
    )
  return warnings
}
