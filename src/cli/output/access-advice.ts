/**
 * Advice for when a node is reachable, but TLS or authentication fails. These causes share error codes, and nodes and
 * proxies distinguish them only in the message. Only the advice depends on these patterns, and a test checks them
 * against real nodes. The first match wins.
 */
const ADVICE: readonly (readonly [cause: RegExp, advice: string])[] = [
  [
    /this port has TLS/,
    'Use https:// in --endpoints or BALSA_ENDPOINTS. ' +
      'If the cluster has its own certificate authority, pass its ca.crt with --tls-ca.',
  ],
  [
    /(?<!perhaps )this port has no TLS/,
    'Remove https://, the --tls-… options and the BALSA_CLIENT_TLS_… variables: each of them turns on TLS.',
  ],
  [
    /the server certificate was rejected: [^:]*not trusted/,
    "Specify the CA that issued the nodes' certificates with --tls-ca ca.crt or BALSA_CLIENT_TLS_CA.",
  ],
  [
    /the server certificate was rejected/,
    "Check this machine's clock. If it is correct, the node needs a new certificate: see `balsa help certs`.",
  ],
  [
    /the server certificate is not valid for/,
    "Use one of the certificate's names in --endpoints, or issue a certificate for this name: see `balsa help certs`.",
  ],
  [
    /this port (?:requires a client|asks for a) certificate/,
    'Provide a client certificate with --tls-cert and --tls-key, ' +
      'or BALSA_CLIENT_TLS_CERT and BALSA_CLIENT_TLS_KEY.',
  ],
  [
    /the client certificate was rejected: the revocation list|the certificate that was shown is refused: the list/,
    'The node needs a valid revocation list in --tls-crl: see `balsa help certs`.',
  ],
  [
    /the client certificate was rejected|the certificate that was shown is refused/,
    '--tls-cert must be a valid client certificate from a CA that the nodes trust: see `balsa help certs`.',
  ],
  [
    /authentication required|this cluster asks who you are/,
    'Set BALSA_USER=name:password or BALSA_TOKEN, or pass --user or --token.',
  ],
  [
    /invalid user name or password|the user or the password is wrong/,
    'Check --user or BALSA_USER. An administrator can reset the password with `balsa user password`.',
  ],
  [
    /the token (?:is invalid|is wrong|has expired)/,
    'Get a new token with `balsa user token --user name:password`, and pass it in BALSA_TOKEN or --token.',
  ],
  [/no binding gives/, 'An administrator can give it one with `balsa issuer bind`.'],
  [
    /there is no user/,
    'Log in as a different user with --user or BALSA_USER, or ask an administrator to run `balsa user add`.',
  ],
]

/** Returns the advice for a TLS or authentication error, or undefined for any other message. */
export function accessAdvice(message: string): string | undefined {
  // Quoted keys and names can contain arbitrary text.
  const unquoted = message.replaceAll(/"(?:[^"\\]|\\.)*"/g, '')
  return ADVICE.find(([cause]) => cause.test(unquoted))?.[1]
}
