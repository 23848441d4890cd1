import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import type { KvLimits } from '../../../src/kv/limits.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import type { Contents } from '../installation.ts'
import { packDirectory } from '../recording.ts'

/** The feature levels at which 0.7.0 was held. */
export const LEVELS: readonly number[] = [1, 3, 6, 9, 11, 16, 17]

/** The old leader n1 has the longest log, and n3 the shortest. So the first node of each majority wins its election. */
export const MAJORITIES = Object.freeze({
  'with the old leader': ['n1', 'n3'],
  'without the old leader': ['n2', 'n3'],
} as const)

export type Majority = keyof typeof MAJORITIES

/** The files of a directory by name, in latin1. Unlike base64, that lets the compression find what the logs share. */
export type Files = Readonly<Record<string, string>>

/** An entry's index, its result, and the state hash after it. */
export type Applied = readonly [index: number, result: string, hash: string]

/** Three nodes of 0.7.0 that crashed one after another, and what that release made of their directories. */
export interface Tails {
  /** The limits that were lowered for the recording, and so must be for whatever opens it. */
  readonly limits: Partial<KvLimits>
  readonly directories: Readonly<Record<string, Files>>
  /** See `Release.replay`. */
  readonly replayed: readonly Applied[]
  readonly contents: Readonly<Record<Majority, Contents>>
  /** A token of the old kind that 0.7.0 accepted, and that does not expire. Absent if there are no users. */
  readonly oldToken?: string | undefined
}

export function readTails(level: number): Tails {
  return JSON.parse(brotliDecompressSync(readFileSync(pathOf(level))).toString()) as Tails
}

/** Adds a recording. Fails if it already exists. */
export function addTails(level: number, tails: Tails): void {
  const params = { [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS }
  writeFileSync(pathOf(level), brotliCompressSync(JSON.stringify(tails), { params }), { flag: 'wx' })
}

export function pathOf(level: number): string {
  return join(import.meta.dirname, `level-${level}.json.br`)
}

export function pack(directory: string): Files {
  const files = Object.entries(JSON.parse(packDirectory(directory)) as Files)
  return Object.fromEntries(files.map(([name, base64]) => [name, atob(base64)]))
}

/** Returns a new directory with these files. */
export function unpack(files: Files): string {
  const directory = temporaryDirectory()
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), content, 'latin1')
  }
  return directory
}
