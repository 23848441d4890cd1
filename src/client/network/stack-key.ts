/** The static property of a client's class that replaces our HTTP/2. Registered, because two bundles share it. */
export const STACK = Symbol.for('balsa.stack')
