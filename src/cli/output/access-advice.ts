import { type Diagnosis, diagnosisOf } from '../../common/errors.ts'

/** Advice for when a node is reachable, but TLS or authentication fails. */
const ADVICE: Readonly<Partial<Record<Diagnosis, string>>> = Object.freeze({
  TLS_REQUIRED:
    'Use https:// in --endpoints or BALSA_ENDPOINTS. ' +
    'If the cluster has its own certificate authority, pass its ca.crt with --tls-ca.',
  TLS_NOT_OFFERED:
    'Remove https://, the --tls-… options and the BALSA_CLIENT_TLS_… variables: each of them turns on TLS.',
  SERVER_CERTIFICATE_UNTRUSTED:
    "Specify the CA that issued the nodes' certificates with --tls-ca ca.crt or BALSA_CLIENT_TLS_CA.",
  SERVER_CERTIFICATE_INVALID:
    "Check this machine's clock. If it is correct, the node needs a new certificate: see `balsa help certs`.",
  SERVER_NAME_MISMATCH:
    "Use one of the certificate's names in --endpoints, or issue a certificate for this name: see `balsa help certs`.",
  CLIENT_CERTIFICATE_REQUIRED:
    'Provide a client certificate with --tls-cert and --tls-key, ' +
    'or BALSA_CLIENT_TLS_CERT and BALSA_CLIENT_TLS_KEY.',
  REVOCATION_LIST_INVALID: 'The node needs a valid revocation list in --tls-crl: see `balsa help certs`.',
  CLIENT_CERTIFICATE_INVALID:
    '--tls-cert must be a valid client certificate from a CA that the nodes trust: see `balsa help certs`.',
  LOGIN_REQUIRED: 'Set BALSA_USER=name:password or BALSA_TOKEN, or pass --user or --token.',
  LOGIN_INVALID:
    'Check --user or BALSA_USER. An administrator can reset the password with `balsa user password`.',
  TOKEN_INVALID:
    'Get a new token with `balsa user token --user name:password`, and pass it in BALSA_TOKEN or --token.',
  CALLER_UNBOUND: 'An administrator can give it one with `balsa issuer bind`.',
  CALLER_UNKNOWN:
    'Log in as a different user with --user or BALSA_USER, or ask an administrator to run `balsa user add`.',
})

/** Returns the advice for a TLS or authentication error, or undefined for any other. */
export function accessAdvice(error: unknown): string | undefined {
  const diagnosis = diagnosisOf(error)
  return diagnosis && ADVICE[diagnosis]
}
