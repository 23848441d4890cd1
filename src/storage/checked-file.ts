import { crc32 } from 'node:zlib'

/**
 * Encodes a small, human-readable file in which changes can be detected: one line of JSON, followed by a line with
 * its CRC32.
 */
export function encodeChecked(value: unknown): Uint8Array {
  const line = JSON.stringify(value)
  return Buffer.from(`${line}\ncrc32 ${checksumOf(line)}\n`, 'utf8')
}

/** Decodes a file written by `encodeChecked`. Returns undefined if it was modified or has a different format. */
export function decodeChecked(bytes: Uint8Array): unknown {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('utf8')
  const end = text.indexOf('\n')
  const line = text.slice(0, end)
  if (end === -1 || text.slice(end + 1) !== `crc32 ${checksumOf(line)}\n`) return undefined
  try {
    return JSON.parse(line)
  } catch {
    return undefined // The checksum is valid, but the line is not JSON.
  }
}

function checksumOf(line: string): string {
  return crc32(line).toString(16).padStart(8, '0')
}
