import type { BalsaError, Diagnosis } from '../common/errors.ts'

export const CREDENTIALS_HINT = "the standby's nodes log in with --follow-user and --follow-password-file"

const CERTIFICATE_HINT = "the standby's nodes present the certificate in --follow-tls-cert"

/** The standby's nodes connect to the source, so the options of the operator's own client play no part. */
const ADVICE: Readonly<Partial<Record<Diagnosis, string>>> = Object.freeze({
  TLS_REQUIRED:
    "use https:// in the source's address, and give the standby's nodes its CA with --follow-tls-ca",
  TLS_NOT_OFFERED:
    "remove https:// from the source's address, and the --follow-tls-… settings from the standby's nodes",
  SERVER_CERTIFICATE_UNTRUSTED: "give the standby's nodes the source's CA with --follow-tls-ca",
  SERVER_CERTIFICATE_INVALID: "check the clocks of the standby's nodes, or renew the source's certificate",
  SERVER_NAME_MISMATCH: "use one of the certificate's names in the source's address",
  CLIENT_CERTIFICATE_REQUIRED: CERTIFICATE_HINT,
  CLIENT_CERTIFICATE_INVALID: CERTIFICATE_HINT,
  LOGIN_REQUIRED: CREDENTIALS_HINT,
  LOGIN_INVALID: CREDENTIALS_HINT,
  CALLER_UNKNOWN: CREDENTIALS_HINT,
})

/** Undefined unless the standby's access to its source has failed. */
export function sourceAdvice(
  { code, diagnosis }: BalsaError,
  hasPaddedPassword: () => boolean,
): string | undefined {
  if (code !== 'UNAUTHENTICATED') return diagnosis && ADVICE[diagnosis]
  if (!hasPaddedPassword()) return (diagnosis && ADVICE[diagnosis]) ?? CREDENTIALS_HINT
  return `${CREDENTIALS_HINT}. The password in that file begins or ends with whitespace, such as a blank line: remove it unless it is intended`
}
