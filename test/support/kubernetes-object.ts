/** A pod as the Kubernetes API server stores it, with one character per byte. */
export function kubernetesPod(): string {
  const pair = (name: string, value: string) => field(1, name) + field(2, value)
  const managedFields = field(17, field(1, 'kubectl'))
  const metadata =
    field(1, 'web-0') + field(3, 'shop') + field(8, '\x08\x64') + field(11, pair('app', 'checkout'))
  const container = pair('web', 'nginx:1.27') + field(7, pair('MODE', 'prod'))
  const spec = field(2, container) + field(3, 'Always') + '\x20\x1e'
  return `k8s\0${field(1, pair('v1', 'Pod'))}${field(2, field(1, metadata + managedFields) + field(2, spec))}`
}

function field(number: number, bytes: string): string {
  return varint(number * 8 + 2) + varint(bytes.length) + bytes
}

function varint(value: number): string {
  return value < 128
    ? String.fromCharCode(value)
    : String.fromCharCode(128 + (value % 128)) + varint(value >> 7)
}
