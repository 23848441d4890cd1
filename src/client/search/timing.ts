// The times of the search for a node, in milliseconds.

/** The delay before the next attempt starts in parallel. */
export const HEAD_START_MS = 250

/** The timeout for a node's hello. It doubles with each timeout, in case the node is only busy with many new clients. */
export const HELLO_TIMEOUT_MS = 4000
export const MAX_HELLO_TIMEOUT_MS = 32_000

/** The timeout for the hello of an address that a call can do without. */
export const OPTIONAL_HELLO_TIMEOUT_MS = 1000

/** A working node responds to a new watch immediately, or within two seconds under a rate limit. */
export const FIRST_RESPONSE_MS = 2500

/**
 * The delay before an avoided address is probed, and the same for one that has never worked. The time for which it has
 * been failing is added, up to the maximum. With the longest timeout, that is still less than a minute.
 */
export const PROBE_DELAY_MS = 200
export const UNREACHABLE_PROBE_DELAY_MS = 2000
export const MAX_PROBE_DELAY_MS = 25_000

/** The maximum at a load balancer that has picked a stale node. It needs no recovery, only better luck. */
export const MAX_BALANCER_PROBE_DELAY_MS = 3000

/** The delay before a unary read is also sent to another node. */
export const RACE_AFTER_MS = 500

/** The pause between the rounds of a unary call. */
export const RETRY_MS = 100

/**
 * How long a unary write waits for a silent endpoint if no other is the leader. Until their election timeout, followers
 * would forward it to a paused leader, which leaves its outcome unknown.
 */
export const LEADER_SEARCH_MS = 2000

/** Once a node has responded, refusals become final only after this long. A restarting proxy may have no backend yet. */
export const REFUSAL_GRACE_MS = 10_000

/** After this long without an attempt, earlier errors are out of date. A silent node times out sooner. */
export const ERROR_TTL_MS = 60_000

/** No shorter than the longest pause between rounds, so that Keyv's next call can dial immediately. */
export const CIRCUIT_OPEN_MS = 500
