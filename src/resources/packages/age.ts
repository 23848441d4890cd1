import { suppressX25519Warning } from '../../workarounds/x25519-warning.ts'

export { Decrypter, Encrypter, generateX25519Identity, identityToRecipient } from 'age-encryption'

suppressX25519Warning()
