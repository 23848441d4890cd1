import { readdirSync, readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'

// Resources are the parts of the program that only some nodes need: large packages, the console's front end, and the
// .proto files for reflection. The build compresses each into a file; see scripts/lib/bundles.ts.

/** The path is the same from `src`, from `dist` and from the bundles. */
const DIRECTORY = '../../dist/resources/'

/** Compressed contents by name. Like Node's module cache, it is shared by all nodes of a process. */
const HELD = new Map<string, Buffer>()

let isComplete = false

/**
 * Reads all resources into memory, so that an upgrade can replace or delete the files under a running node. Keeping the
 * files open would not be enough, because `cp` overwrites them in place.
 */
export function holdResources(): void {
  if (isComplete) return
  for (const file of readdirSync(new URL(DIRECTORY, import.meta.url)))
    if (file.endsWith('.gz')) gzippedResource(file.slice(0, -'.gz'.length))
  isComplete = true
}

export function readResource(name: string): Buffer {
  return gunzipSync(gzippedResource(name))
}

export function gzippedResource(name: string): Buffer {
  if (!HELD.has(name)) HELD.set(name, readFileSync(new URL(`${DIRECTORY}${name}.gz`, import.meta.url)))
  return HELD.get(name)!
}
