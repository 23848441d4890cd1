import { spawnSync } from 'node:child_process'
import type { ProcessOptions } from '../../support/cluster.ts'

/** The error that the kernel is made to return. */
export type InjectedError = 'EIO' | 'ENOSPC'

/** Which system calls fail, and how. */
export interface Injection {
  readonly call: string
  readonly error: InjectedError
  /** The first call to fail, counting only those on `paths`. All later ones fail too. */
  readonly nth: number
  /** Absolute paths of files and directories. Default: all. */
  readonly paths?: readonly string[]
  /** The file in which injected faults are logged. */
  readonly output?: string
}

/** Runs a node with a failing disk. Uses one pool thread, because strace counts calls per thread. */
export function injected({ call, error, nth, paths = [], output = '/dev/null' }: Injection): ProcessOptions {
  const inject = ['-e', `trace=${call}`, '-e', `inject=${call}:error=${error}:when=${nth}+`]
  const where = paths.flatMap((path) => ['-P', path])
  return {
    // -D: the tracer is the child, so that signals and the exit code are the node's own.
    under: ['strace', '-D', '-f', '--seccomp-bpf', '-qq', '-o', output, ...where, ...inject],
    env: { UV_THREADPOOL_SIZE: '1' },
  }
}

/** Why this machine cannot inject faults, or undefined if it can. */
export function injectionObstacle(): string | undefined {
  const probe = spawnSync(
    'strace',
    ['-f', '--seccomp-bpf', '-qq', '-o', '/dev/null', '-e', 'trace=fdatasync', 'true'],
    {},
  )
  if (probe.error !== undefined) {
    return `no strace here (${probe.error.message}; the Debian package is strace): NOT TESTED`
  }
  return probe.status === 0 ? undefined : `strace may not trace here: NOT TESTED (${String(probe.stderr)})`
}
