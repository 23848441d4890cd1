import { constants, lstatSync, readdirSync, readlinkSync } from 'node:fs'

const DIRECTORY = '/proc/self/fd'

interface Descriptor {
  readonly fd: number
  readonly target: string
}

/**
 * The descriptors above 2 that this process was started with. Empty except on Linux.
 *
 * Node marks them close-on-exec like its own, so they are found by elimination. Call this before opening any file or
 * stream: until then, Node has only its event loops, which consist of anonymous inodes and both ends of some pipes.
 */
export function inheritedDescriptors(): number[] {
  const all = openDescriptors()
  const isAnonymous = ({ target }: Descriptor): boolean => target.startsWith('anon_inode:')
  // A pipe below this is inherited even if both ends are here, like that of make's job server.
  const firstOwn = Math.min(...all.filter(isAnonymous).map(({ fd }) => fd))
  const isOwnPipe = ({ fd, target }: Descriptor): boolean =>
    fd > firstOwn &&
    target.startsWith('pipe:') &&
    all.some((other) => other.fd !== fd && other.target === target && isWritable(other.fd) !== isWritable(fd))
  const channel = (process.channel as { readonly fd?: number } | undefined)?.fd
  return all
    .filter((each) => each.fd > 2 && each.fd !== channel && !isAnonymous(each) && !isOwnPipe(each))
    .map(({ fd }) => fd)
}

function openDescriptors(): Descriptor[] {
  // The listing includes its own descriptor, which is closed by now.
  return orNone(() => readdirSync(DIRECTORY)).flatMap((name) =>
    orNone(() => [{ fd: Number(name), target: readlinkSync(`${DIRECTORY}/${name}`) }]),
  )
}

function orNone<T>(list: () => T[]): T[] {
  try {
    return list()
  } catch {
    return []
  }
}

function isWritable(fd: number): boolean {
  return (lstatSync(`${DIRECTORY}/${fd}`).mode & constants.S_IWUSR) !== 0
}
