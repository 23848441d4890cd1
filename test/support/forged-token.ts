import { createHmac } from 'node:crypto'

export function macWith(passwordHash: Uint8Array, content: Uint8Array | string): Buffer {
  const key = createHmac('sha256', passwordHash).update('balsa token 1').digest()
  return createHmac('sha256', key).update(content).digest()
}

/** Derives a token from a password hash, without a signature. Nodes of 0.7.0 accept it while the state has `acceptsOld`. */
export function forgedToken(name: string, passwordHash: Uint8Array, expiresAtMs: number, mark = ''): string {
  const head = `${Buffer.from(name).toString('base64url')}.${Math.floor(expiresAtMs / 1000)}${mark}`
  return `${head}.${macWith(passwordHash, head).toString('base64url')}`
}
