import { existsSync, readFileSync } from 'node:fs'

/** Identifies a build of Balsa. */
export interface Build {
  readonly version: string
  /** The Git commit, if known. Ends in `-dirty` if the sources had uncommitted changes. */
  readonly buildCommit?: string | undefined
}

/**
 * Reads the version from package.json and the commit from `dist/commit`.
 * @param mainUrl the URL of `dist/cli/main.js`
 */
export function readBuild(mainUrl: string): Build {
  const { version } = JSON.parse(readFileSync(new URL('../../package.json', mainUrl), 'utf8')) as Build
  const file = new URL('../commit', mainUrl)
  const commit = existsSync(file) ? readFileSync(file, 'utf8').trim() : ''
  return { version, buildCommit: commit || undefined }
}

/** Formats a build as a semantic version, such as `0.2.0+1a2b3c4d`. */
export function formatBuild({ version, buildCommit }: Build): string {
  return buildCommit ? `${version}+${buildCommit}` : version
}
