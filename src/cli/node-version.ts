/** The same as `engines` in package.json. */
const [MIN_MAJOR, MIN_MINOR] = [26, 15]

/** Returns why Balsa cannot run on this version of Node.js, if it cannot. Older versions must be able to parse this file. */
export function nodeProblem(version: string): string | undefined {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  if (major > MIN_MAJOR || (major === MIN_MAJOR && minor >= MIN_MINOR)) return undefined
  return `Balsa needs Node.js ${MIN_MAJOR}.${MIN_MINOR} or later, but this is ${version} (${process.execPath}): install it from https://nodejs.org/en/download.`
}
