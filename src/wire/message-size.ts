/**
 * The largest gRPC message that a node accepts on either of its ports, in bytes. It does not depend on the settings. A
 * message above this limit ends its stream, along with every other call on it. A request that is only above the
 * configured limits still arrives, and is refused alone with a reason. The limit also bounds the memory for a message
 * that is still arriving.
 */
export const MAX_MESSAGE_BYTES = 16 * 1024 * 1024

/**
 * The highest limit for requests that a node can be configured with, in bytes. A request and its envelope must fit into
 * one message, also between nodes. Otherwise it could never be replicated.
 */
export const LARGEST_REQUEST_BYTES = MAX_MESSAGE_BYTES - 3 * 1024 * 1024

/** The highest limit for values, in bytes. It leaves room in a request for the key and the envelope. */
export const MAX_VALUE_BYTES = 12 * 1024 * 1024
