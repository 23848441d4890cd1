import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { NodeConfig } from '../config/config.ts'
import { flagOf, TLS_SETTINGS, type SettingKey } from '../config/settings.ts'
import { shellPath } from '../config/shell-path.ts'
import { ConfigurationError } from '../common/errors.ts'
import { IDENTITY_FILE } from '../storage/identity.ts'

/**
 * Refuses paths that rely on shell expansion, such as `"/data"` and `~/balsa`, before a directory with that literal
 * name is created. Paths that are already in use keep working, and a warning is returned for each. Throws
 * ConfigurationError.
 */
export function checkPaths(config: NodeConfig): string[] {
  const warnings: string[] = []
  const check = (key: SettingKey, path: string, exists: boolean): void => {
    const found = shellPath(path)
    if (found === undefined) return
    const problem = `--${flagOf(key)} ${path} ${found.why}`
    if (!exists) throw new ConfigurationError(`${problem}: use ${found.expanded}`)
    warnings.push(
      `${problem}: this node uses ${resolve(path)}. Stop the node, move that to ${found.expanded}, and use the new path`,
    )
  }
  check('data', config.dataDir, existsSync(join(config.dataDir, IDENTITY_FILE)))
  for (const key of Object.keys(TLS_SETTINGS) as (keyof typeof TLS_SETTINGS)[]) {
    const path = config[key]
    if (typeof path === 'string') check(key, path, existsSync(path))
  }
  return warnings
}
