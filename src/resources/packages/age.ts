export { Decrypter, Encrypter, generateX25519Identity, identityToRecipient } from 'age-encryption'

suppressX25519Warning()

/** Before 20.19.3 and 22.13, Node warns that X25519 is experimental, synchronously and only on its first use. */
function suppressX25519Warning(): void {
  const emitWarning: unknown = Reflect.get(process, 'emitWarning')
  Reflect.set(process, 'emitWarning', () => {})
  try {
    crypto.subtle.importKey('raw', new Uint8Array(32), 'X25519', false, []).catch(() => {})
  } finally {
    Reflect.set(process, 'emitWarning', emitWarning)
  }
}
