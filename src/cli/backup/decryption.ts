import { DamagedDataError } from '../../common/errors.ts'
import { AGE } from '../../backup/encryption.ts'
import { TextError, TextReader } from '../../common/text.ts'
import { type BackupSource, peek } from './backup-file.ts'
import { decompressed } from './decompression.ts'

const BINARY_START = 'age-encryption.org/v1'
/** An encrypted base that was copied out of an archive. */
const BASE_START = 'balsa base '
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
  const isBase = start.toString('latin1').startsWith(BASE_START)
  if (!isBase && !isEncrypted(start)) return source
  const { name } = source
  const ciphertext = isBase
    ? ciphertextOfBase(source)
    : isArmored(start)
      ? withoutArmor(source)
      : source.bytes
  return decompressed({ name, size: 0, bytes: AGE.decrypt(identities, ciphertext, name) }, signal)
}

async function* ciphertextOfBase({ name, bytes }: BackupSource): AsyncGenerator<Uint8Array> {
  const { decodeEncryptedBase } = await import('../../backup/archive/base-format.ts')
  for await (const part of decodeEncryptedBase(bytes, name)) if (part instanceof Uint8Array) yield part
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
