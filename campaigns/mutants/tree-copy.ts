import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'

/** The parts of the tree that tests need. */
const PARTS = [
  'src',
  'test',
  'campaigns',
  'api',
  'protos',
  'scripts',
  'docs',
  'dist/resources',
  'package.json',
  'tsconfig.json',
]

/** A modifiable copy of the tree in a temporary directory. The checkout is never touched. */
export class TreeCopy implements Disposable {
  readonly root: string

  /** @param source the root of the tree to copy */
  constructor(source: string, parts: readonly string[] = PARTS) {
    this.root = temporaryDirectory()
    for (const part of parts) {
      if (existsSync(join(source, part)))
        cpSync(join(source, part), join(this.root, part), { recursive: true })
    }
    symlinkSync(join(source, 'node_modules'), join(this.root, 'node_modules'))
    // Node checks each entry of this cache against its source, so all copies can share it. A build needs the rest of .cache to itself.
    const cache = join(source, '.cache', 'compiled')
    mkdirSync(cache, { recursive: true })
    mkdirSync(join(this.root, '.cache'))
    symlinkSync(cache, join(this.root, '.cache', 'compiled'))
  }

  /** Writes the changed files. Returns a function that restores the originals. */
  apply(changed: ReadonlyMap<string, string>): () => void {
    const before = [...changed.keys()].map((file) => [file, readFileSync(join(this.root, file))] as const)
    for (const [file, text] of changed) writeFileSync(join(this.root, file), text)
    return () => {
      for (const [file, bytes] of before) writeFileSync(join(this.root, file), bytes)
    }
  }

  [Symbol.dispose](): void {
    rmSync(this.root, { recursive: true, force: true })
  }
}
