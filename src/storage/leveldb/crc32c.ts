import { crc32c } from 'node:zlib'

/**
 * The checksum of the bytes from `start` up to `end`, the way LevelDB stores it: their CRC32C, rotated and offset by a
 * constant, to avoid computing the CRC of a CRC.
 */
export function maskedCrc32c(bytes: Uint8Array, start: number, end: number): number {
  const crc = crc32c(bytes.subarray(start, end))
  return (((crc >>> 15) | (crc << 17)) + 0xa282_ead8) >>> 0
}
