import { assertRoom, Reader } from '../../../wire/encoding/protobuf.ts'

/** The maximum number of requests from a client frame that are decoded and submitted in one step. */
export const REQUESTS_PER_SLICE = 256

/** The protobuf tag of a request in a client frame. */
const REQUEST_TAG = 0x12

/** A frame up to this size is not worth splitting. */
export const SHORT_FRAME_BYTES = 2048

/** Splits a client frame at request boundaries into smaller frames. Throws a WireError if the frame is malformed. */
export function splitFrame(frame: Uint8Array): Uint8Array[] {
  const reader = new Reader(frame)
  const slices: Uint8Array[] = []
  let [start, count] = [0, 0]
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    reader.skip(tag)
    if (tag !== REQUEST_TAG) continue
    assertRoom(count++, 'requests')
    if (count % REQUESTS_PER_SLICE === 0) slices.push(frame.subarray(start, (start = reader.position)))
  }
  if (start < frame.length) slices.push(frame.subarray(start))
  return slices
}
