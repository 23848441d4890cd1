import { crc32, deflateRawSync } from 'node:zlib'

/** Makes a zip file of deflated files. */
export function zipOf(files: Readonly<Record<string, Buffer>>): Buffer {
  let [body, index] = [Buffer.alloc(0), Buffer.alloc(0)]
  for (const [path, content] of Object.entries(files)) {
    const [name, data] = [Buffer.from(path), deflateRawSync(content)]
    const header = Buffer.concat([
      numbers(2, 20, 0, 8, 0, 0), // version, flags, method, time, date
      numbers(4, crc32(content), data.length, content.length),
      numbers(2, name.length, 0),
    ])
    const place = [numbers(2, 0, 0, 0), numbers(4, 0, body.length)]
    index = Buffer.concat([index, Buffer.from('PK\x01\x02'), numbers(2, 20), header, ...place, name])
    body = Buffer.concat([body, Buffer.from('PK\x03\x04'), header, name, data])
  }
  const count = Object.keys(files).length
  const end = [numbers(2, 0, 0, count, count), numbers(4, index.length, body.length), numbers(2, 0)]
  return Buffer.concat([body, index, Buffer.from('PK\x05\x06'), ...end])
}

function numbers(width: number, ...values: number[]): Buffer {
  const bytes = Buffer.alloc(width * values.length)
  for (const [i, value] of values.entries()) bytes.writeUIntLE(value, i * width, width)
  return bytes
}
