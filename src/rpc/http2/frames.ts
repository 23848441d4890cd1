/** Frame types (RFC 9113, section 6). */
export const FrameType = Object.freeze({
  Data: 0,
  Headers: 1,
  Priority: 2,
  RstStream: 3,
  Settings: 4,
  PushPromise: 5,
  Ping: 6,
  GoAway: 7,
  WindowUpdate: 8,
  Continuation: 9,
})

/** Frame flags. `Ack` applies to SETTINGS and PING, `EndStream` to DATA and HEADERS. */
export const Flag = Object.freeze({ Ack: 1, EndStream: 1, EndHeaders: 4, Padded: 8, Priority: 0x20 })

/** Reasons for ending a stream or a connection (section 7). */
export const ErrorCode = Object.freeze({
  NoError: 0,
  ProtocolError: 1,
  InternalError: 2,
  FlowControlError: 3,
  SettingsTimeout: 4,
  StreamClosed: 5,
  FrameSizeError: 6,
  RefusedStream: 7,
  Cancel: 8,
  CompressionError: 9,
  ConnectError: 10,
  EnhanceYourCalm: 11,
  InadequateSecurity: 12,
})

/** Settings (section 6.5.2). */
export const Setting = Object.freeze({
  HeaderTableSize: 1,
  EnablePush: 2,
  MaxConcurrentStreams: 3,
  InitialWindowSize: 4,
  MaxFrameSize: 5,
  MaxHeaderListSize: 6,
})

/** Size of a frame header: length (3 bytes), type, flags, stream ID (4 bytes). */
export const FRAME_HEADER_BYTES = 9

/** Maximum frame payload, in bytes. A receiver may allow more, but Balsa never does. */
export const MAX_FRAME_BYTES = 16_384

/** The first bytes that a client sends. */
export const PREFACE: Buffer = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'latin1')

/** Maximum flow-control window, and maximum window increment, in bytes. */
export const MAX_WINDOW = 2 ** 31 - 1

/** The initial window of every stream and connection, in bytes. */
export const DEFAULT_WINDOW = 65_535

/** Encodes a big-endian 32-bit unsigned integer. */
export function uint32(value: number): Buffer {
  const bytes = Buffer.allocUnsafe(4)
  bytes.writeUInt32BE(value)
  return bytes
}

/** Encodes the payload of a SETTINGS frame. */
export function encodeSettings(settings: readonly (readonly [setting: number, value: number])[]): Buffer {
  const bytes = Buffer.alloc(6 * settings.length)
  for (const [at, [setting, value]] of settings.entries()) {
    bytes.writeUInt16BE(setting, 6 * at)
    bytes.writeUInt32BE(value, 6 * at + 2)
  }
  return bytes
}

/** The peer violated the protocol. The connection is closed with this code. */
export class ConnectionError extends Error {
  override readonly name = 'ConnectionError'
  readonly code: number

  /** @param code an `ErrorCode` */
  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}
