/**
 * The largest gRPC message that a node accepts on either port, in bytes, regardless of its settings. A larger message
 * ends its stream, along with every other call on it. A request that only exceeds the configured limits is still
 * received, and is refused individually with a reason. The limit also bounds the memory for a partially received
 * message.
 */
export const MAX_MESSAGE_BYTES = 16 * 1024 * 1024

/**
 * The highest configurable request size limit, in bytes. A request and its envelope must fit in one message, even
 * between nodes. Otherwise it could never be replicated.
 */
export const MAX_REQUEST_BYTES = MAX_MESSAGE_BYTES - 3 * 1024 * 1024

/** The highest configurable value size limit, in bytes. It leaves room in a request for the key and the envelope. */
export const MAX_VALUE_BYTES = 12 * 1024 * 1024
