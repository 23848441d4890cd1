import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import type { TestContext } from 'node:test'

const ON_WINDOWS = process.platform === 'win32'

export interface Condition {
  /** Completes the sentence "needs …". */
  readonly what: string
  readonly isMet: boolean
}

const SYSTEM = {
  /** For /proc, /dev/full, loopback addresses other than 127.0.0.1, or GNU's options. */
  linux: { what: 'Linux', isMet: process.platform === 'linux' },
  /** For signals, file modes, symbolic links or /bin/sh. */
  posix: { what: 'a POSIX system', isMet: !ON_WINDOWS },
  windows: { what: 'Windows', isMet: ON_WINDOWS },
  root: { what: 'root', isMet: process.geteuid?.() === 0 },
  git: program('git'),
  /** For the history of this repository, which a downloaded archive lacks. */
  clone: {
    what: 'git and a clone',
    isMet: program('git').isMet && existsSync(new URL('../../.git', import.meta.url)),
  },
} satisfies Record<string, Condition>

export type Need = keyof typeof SYSTEM | Condition

/**
 * The options of a test or suite that needs more than Node.js and npm. Where something is missing, the runner names the
 * test and what it lacks.
 *
 *     it('reads a named pipe', needs('posix', program('mkfifo')), () => {})
 */
export function needs(...all: readonly Need[]): { readonly skip: string | false } {
  const conditions = all.map((need) => (typeof need === 'string' ? SYSTEM[need] : need))
  const missing = conditions.filter(({ isMet }) => !isMet).map(({ what }) => what)
  return { skip: missing.length > 0 && `needs ${missing.join(', ')}` }
}

/** The same for a need that shows only while the test runs. Returns whether the test is skipped, and must return. */
export function skipUnless(test: TestContext, ...all: readonly Need[]): boolean {
  const { skip } = needs(...all)
  if (skip) test.skip(skip)
  return skip !== false
}

/** A program on the PATH. */
export function program(name: string): Condition {
  const file = ON_WINDOWS ? `${name}.exe` : name
  const directories = process.env['PATH']?.split(delimiter) ?? []
  return { what: name, isMet: directories.some((directory) => existsSync(join(directory, file))) }
}
