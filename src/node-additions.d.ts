// What Node.js has, and @types/node does not declare yet. The library's declarations must not refer to any of it.

declare module 'node:zlib' {
  function crc32c(data: string | NodeJS.ArrayBufferView, value?: number): number
}

declare module 'node:crypto' {
  interface X509Certificate {
    /** `raw` is the DER encoding. */
    readonly subjectName: { readonly raw: Buffer }
    readonly issuerName: { readonly raw: Buffer }
  }
}
