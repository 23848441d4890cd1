import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import * as path from 'node:path'
import type { Rng } from '../sim/engine/rng.ts'
import type { Image } from './images.ts'

/** File classes, each with a function that lists its files in a data directory. */
export const FILE_CLASSES: Readonly<Record<string, (directory: string) => string[]>> = Object.freeze({
  'log WAL': (directory) => filesOf(directory, /^log$/, /\.log$/),
  'log tables': (directory) => filesOf(directory, /^log$/, /\.ldb$/),
  'segment WAL': (directory) => filesOf(directory, /^log-/, /\.log$/),
  'segment tables': (directory) => filesOf(directory, /^log-/, /\.ldb$/),
  catalog: (directory) => readdirSync(directory).filter((name) => name === 'segments'),
  'state WAL': (directory) => filesOf(directory, /^state-/, /\.log$/),
  'state tables': (directory) => filesOf(directory, /^state-/, /\.ldb$/),
  MANIFEST: (directory) => filesOf(directory, /^(log|state-)/, /^MANIFEST/),
  CURRENT: (directory) => filesOf(directory, /^(log|state-)/, /^CURRENT$/),
  identity: () => ['identity'],
  mark: () => ['mark'],
  peers: () => ['peers'],
  starts: () => ['starts'],
  deleted: databasesOf,
  stray: databasesOf,
})

/** One change to one file. */
export interface Corruption {
  readonly fileClass: string
  /** Relative to the data directory. */
  readonly file: string
  /** A description of the damage. */
  readonly what: string
  /** A file that does not belong to the node. The node must start, and leave it alone. */
  readonly stray?: string
}

interface Target {
  readonly file: string
  readonly location: string
  readonly bytes: Buffer
  readonly image: Image
  readonly siblings: readonly string[]
}

/** Damages the file and returns a description, or undefined if this kind does not apply to the file. */
type Kind = (target: Target, rng: Rng) => string | undefined

const KINDS: readonly Kind[] = Object.freeze([
  flipBit,
  flipBit,
  overwriteBytes,
  truncate,
  empty,
  remove,
  zeroBlock,
  swapWithOlder,
  swapWithOlder,
  swapWithSibling,
  append,
  dropMiddle,
])

/** Damages a file of this class in a copy of the image. */
export function corrupt(directory: string, image: Image, fileClass: string, rng: Rng): Corruption {
  const siblings = FILE_CLASSES[fileClass]!(directory)
  const file = rng.pick(siblings)
  if (fileClass === 'deleted') return { fileClass, file, what: deleteFiles(directory, file, rng) }
  if (fileClass === 'stray') return { fileClass, file, ...addStray(directory, file, rng) }
  const location = path.join(directory, file)
  for (;;) {
    // Read it again; a kind that does not apply leaves it unchanged.
    const target = { file, location, bytes: readFileSync(location), image, siblings }
    const what = rng.pick(KINDS)(target, rng)
    if (what !== undefined) return { fileClass, file, what }
  }
}

function databasesOf(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => /^(log|state)(-\d+)?$/.test(name))
    .sort()
}

/** Deletes a whole database, or the write-ahead files of several, as a cleaner of old logs does. */
function deleteFiles(directory: string, database: string, rng: Rng): string {
  if (rng.chance(0.5)) {
    rmSync(path.join(directory, database), { recursive: true })
    return 'deleted'
  }
  const names = databasesOf(directory).filter((name) => name === database || rng.chance(0.2))
  for (const file of filesOf(directory, new RegExp(`^(${names.join('|')})$`), /\.log$/))
    rmSync(path.join(directory, file))
  return `without *.log, in ${names.join(', ')}`
}

/** Adds a copy of a database, a file or another program's directory, with a name like a database's. */
function addStray(directory: string, database: string, rng: Rng): Pick<Corruption, 'stray' | 'what'> {
  const kind = rng.pick(['copy', 'file', 'directory'])
  const suffixes =
    kind === 'copy' ? ['20270104', '1.bak', 'old'] : ['20270104', 'machine', String(1 + rng.below(60))]
  const name = `${rng.pick(['log', 'state'])}-${rng.pick(suffixes)}`
  const location = path.join(directory, name)
  if (existsSync(location)) return addStray(directory, database, rng)
  if (kind === 'copy') cpSync(path.join(directory, database), location, { recursive: true })
  if (kind === 'directory') mkdirSync(location)
  const stray = kind === 'file' ? name : path.join(name, kind === 'copy' ? 'CURRENT' : 'notes.txt')
  if (kind !== 'copy') writeFileSync(path.join(directory, stray), 'notes')
  return { stray, what: `beside a ${kind} called ${name}` }
}

function filesOf(directory: string, database: RegExp, file: RegExp): string[] {
  return readdirSync(directory)
    .filter((name) => database.test(name))
    .flatMap((name) => readdirSync(path.join(directory, name)).map((below) => path.join(name, below)))
    .filter((name) => file.test(path.basename(name)))
    .sort()
}

/** Avoids writing through links to the image's files. */
function replace({ location }: Target, bytes: Uint8Array): void {
  rmSync(location)
  writeFileSync(location, bytes)
}

function flipBit(target: Target, rng: Rng): string | undefined {
  const { bytes } = target
  if (bytes.length === 0) return undefined
  const at = rng.below(bytes.length)
  bytes[at]! ^= 1 << rng.below(8)
  replace(target, bytes)
  return `a bit flipped in byte ${at} of ${bytes.length}`
}

function overwriteBytes(target: Target, rng: Rng): string | undefined {
  const { bytes } = target
  if (bytes.length === 0) return undefined
  const at = rng.below(bytes.length)
  const count = Math.min(bytes.length - at, 1 + rng.below(64))
  const before = Buffer.from(bytes.subarray(at, at + count))
  for (let i = at; i < at + count; i++) bytes[i] = rng.below(256)
  if (before.equals(bytes.subarray(at, at + count))) return undefined
  replace(target, bytes)
  return `${count} bytes overwritten from byte ${at} of ${bytes.length}`
}

function truncate(target: Target, rng: Rng): string | undefined {
  const { bytes } = target
  if (bytes.length === 0) return undefined
  const length = rng.below(bytes.length)
  replace(target, bytes.subarray(0, length))
  return `cut to ${length} of ${bytes.length} bytes`
}

function empty(target: Target): string | undefined {
  if (target.bytes.length === 0) return undefined
  replace(target, Buffer.alloc(0))
  return 'emptied'
}

function remove(target: Target): string {
  rmSync(target.location)
  return 'deleted'
}

function zeroBlock(target: Target, rng: Rng): string | undefined {
  const { bytes } = target
  const size = rng.pick([512, 4096, 32 * 1024])
  const at = size * rng.below(Math.max(1, Math.ceil(bytes.length / size)))
  const block = bytes.subarray(at, at + size)
  if (block.every((byte) => byte === 0)) return undefined
  block.fill(0)
  replace(target, bytes)
  return `${block.length} bytes zeroed from byte ${at} of ${bytes.length}`
}

function swapWithOlder(target: Target, rng: Rng): string | undefined {
  const copies = target.image.older.filter((older) => existsSync(path.join(older, target.file)))
  if (copies.length === 0) return undefined
  const older = rng.pick(copies)
  const bytes = readFileSync(path.join(older, target.file))
  if (bytes.equals(target.bytes)) return undefined
  replace(target, bytes)
  return `replaced by its copy in ${path.basename(older)} (${bytes.length} for ${target.bytes.length} bytes)`
}

function swapWithSibling(target: Target, rng: Rng): string | undefined {
  const others = target.siblings.filter((file) => file !== target.file)
  if (others.length === 0) return undefined
  const other = rng.pick(others)
  const bytes = readFileSync(path.join(target.image.directory, other))
  if (bytes.equals(target.bytes)) return undefined
  replace(target, bytes)
  return `replaced by ${other}`
}

function append(target: Target, rng: Rng): string {
  const tail = Buffer.from(Array.from({ length: 1 + rng.below(200) }, () => rng.below(256)))
  replace(target, Buffer.concat([target.bytes, tail]))
  return `${tail.length} bytes appended`
}

function dropMiddle(target: Target, rng: Rng): string | undefined {
  const { bytes } = target
  if (bytes.length < 2) return undefined
  const at = rng.below(bytes.length - 1)
  const count = 1 + rng.below(Math.min(bytes.length - at - 1, 5000))
  replace(target, Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + count)]))
  return `${count} bytes removed from byte ${at} of ${bytes.length}`
}
