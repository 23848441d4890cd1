import { DamagedDataError } from '../errors.ts'
import { AGE } from '../storage/backup/encryption.ts'
import { TextError, TextReader } from '../text.ts'
import { type BackupSource, peek } from './backup-file.ts'
import { decompressed } from './decompression.ts'

const BINARY_START = 'age-encryption.org/v1'
/** The lines around the base64 of `age --armor`, without white space. */
const ARMOR_START = '-----BEGINAGEENCRYPTEDFILE-----'
const ARMOR_END = '-----ENDAGEENCRYPTEDFILE-----'
/** Enough for the first line of armor in UTF-16. */
const PREFIX_BYTES = 96

/**
 * Decrypts and decompresses a file as it is read, in whichever order it was packed. Passes other content through.
 * @throws InvalidArgumentError if no identity matches, before it returns
 */
export async function unpacked(
  input: BackupSource,
  identities: readonly string[],
  signal?: AbortSignal,
): Promise<BackupSource> {
  const { start, source } = await peek(await decompressed(input, signal), PREFIX_BYTES)
  if (!isEncrypted(start)) return source
  const { name } = source
  const bytes = AGE.decrypt(identities, isArmored(start) ? withoutArmor(source) : source.bytes, name)
  return decompressed({ name, size: 0, bytes }, signal)
}

/** Recognizes an age file by its first bytes. */
export function isEncrypted(start: Buffer): boolean {
  return start.toString('latin1', 0, BINARY_START.length) === BINARY_START || isArmored(start)
}

function isArmored(start: Buffer): boolean {
  // Drops white space, a byte order mark, and the zeros of UTF-16.
  return start
    .toString('latin1', 0, PREFIX_BYTES)
    .replace(/[^!-~]/g, '')
    .startsWith(ARMOR_START)
}

/** The library decodes armor only in memory. Line lengths do not matter here, because the content is authenticated. */
async function* withoutArmor({ name, bytes }: BackupSource): AsyncGenerator<Uint8Array> {
  const damaged = () => new DamagedDataError(`${name} is a damaged or incomplete armored age file.`)
  const reader = new TextReader()
  let rest = ''
  try {
    for await (const chunk of bytes) {
      rest = (rest + reader.read(chunk).replace(/\s/g, '')).replace(ARMOR_START, '')
      const end = rest.includes('-') ? rest.indexOf('-') : rest.length - (rest.length % 4)
      yield Buffer.from(rest.slice(0, end), 'base64')
      rest = rest.slice(end)
      if (rest.length > ARMOR_END.length) throw damaged()
    }
  } catch (error) {
    throw error instanceof TextError ? damaged() : error
  }
  if (rest !== ARMOR_END) throw damaged()
}
