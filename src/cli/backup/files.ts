import { readlink, realpath } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'

/** Resolves a symlink to its target, even if the target does not exist. Returns any other name as an absolute path. */
export async function resolveLink(name: string): Promise<string> {
  try {
    return await realpath(name)
  } catch {
    const next = await readlink(name).catch(() => undefined)
    return next === undefined ? resolve(name) : resolve(dirname(name), next)
  }
}
