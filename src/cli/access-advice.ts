/**
 * What to do if a node is there, but TLS or the login keeps the client out. These causes share their codes, and nodes and proxies tell
 * them only in words. Nothing but the advice depends on that, and a test holds the patterns to real nodes. The first match counts.
 */
const ADVICE: readonly (readonly [cause: RegExp, advice: string])[] = [
  [
    /this port has TLS/,
    'Write https:// in --endpoints or BALSA_ENDPOINTS. If the cluster has its own certificate authority, give its ca.crt with --tls-ca.',
  ],
  [
    /(?<!perhaps )this port has no TLS/,
    'Leave out https://, the --tls-… options and the BALSA_CLIENT_TLS_… variables: each of them turns TLS on.',
  ],
  [
    /the server's certificate is refused: [^:]*not trusted here/,
    "Give the authority that issued the nodes' certificates: --tls-ca ca.crt, or BALSA_CLIENT_TLS_CA.",
  ],
  [
    /the server's certificate is refused/,
    "Check this machine's clock. If it is right, the node needs a new certificate: see `balsa help certs`.",
  ],
  [
    /the server's certificate is for another name/,
    'Use one of its names in --endpoints, or give the node a certificate for this one: see `balsa help certs`.',
  ],
  [
    /this port asks for a certificate/,
    'Show yours with --tls-cert and --tls-key, or BALSA_CLIENT_TLS_CERT and BALSA_CLIENT_TLS_KEY.',
  ],
  [
    /the certificate that was shown is refused: the list/,
    'The node needs a valid list in its --tls-crl: see `balsa help certs`.',
  ],
  [
    /the certificate that was shown is refused/,
    '--tls-cert needs a valid client certificate from an authority that the nodes trust: see `balsa help certs`.',
  ],
  [
    /this cluster asks who you are/,
    'Say it with BALSA_USER=name:password or BALSA_TOKEN, or with --user or --token.',
  ],
  [
    /the user or the password is wrong/,
    'Correct --user or BALSA_USER. An administrator can set a new password with `balsa user password`.',
  ],
  [
    /the token (?:is wrong|has expired)/,
    'Get one with `balsa user token --user name:password`, and put it in BALSA_TOKEN or --token.',
  ],
  [
    /there is no user/,
    'Log in as another one with --user or BALSA_USER, or have it added with `balsa user add`.',
  ],
]

/** The advice for a message about TLS or the login; undefined for any other message. */
export function accessAdvice(message: string): string | undefined {
  // Quoted keys and names can contain any words.
  const words = message.replaceAll(/"(?:[^"\\]|\\.)*"/g, '')
  return ADVICE.find(([cause]) => cause.test(words))?.[1]
}
