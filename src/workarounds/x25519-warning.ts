/** Older versions of Node warn that X25519 is experimental, synchronously and only on its first use. */
export function suppressX25519Warning(nodeVersion = process.versions.node): void {
  if (!warns(nodeVersion)) return
  const emitWarning: unknown = Reflect.get(process, 'emitWarning')
  Reflect.set(process, 'emitWarning', () => {})
  try {
    crypto.subtle.importKey('raw', new Uint8Array(32), 'X25519', false, []).catch(() => {})
  } finally {
    Reflect.set(process, 'emitWarning', emitWarning)
  }
}

/** X25519 is stable since 20.19.3, 22.13 and 23.5. */
function warns(nodeVersion: string): boolean {
  const [major = 0, minor = 0, patch = 0] = nodeVersion.split('.').map(Number)
  if (major === 20) return minor < 19 || (minor === 19 && patch < 3)
  if (major === 22) return minor < 13
  if (major === 23) return minor < 5
  return major < 24
}
