import './table.css'
import type { ComponentChildren } from 'preact'
import type { Bytes } from '../keys/types.ts'
import { bytesOf, escapeKey } from './keys/bytes.ts'
import { href } from './route.ts'

export interface Column<Row> {
  readonly title: string
  /** `main` takes the spare width, `number` aligns right, and `action` has no visible title. */
  readonly kind?: 'main' | 'number' | 'action'
  /** A tooltip that explains the title. */
  readonly hint?: string
  /** Makes the title a button. `order` is undefined while another column sorts the table. */
  readonly sort?: { readonly order: 'ascending' | 'descending' | undefined; readonly toggle: () => void }
  readonly cell: (row: Row) => ComponentChildren
}

interface TableProps<Row> {
  readonly label: string
  readonly columns: readonly Column<Row>[]
  readonly rows: readonly Row[]
  readonly keyOf: (row: Row, index: number) => string | number
  /** Shown instead of a table without rows. */
  readonly empty: string
}

/** A table that turns into a list of labeled values on a narrow screen. */
export function Table<Row>({ label, columns, rows, keyOf, empty }: TableProps<Row>) {
  if (rows.length === 0) return <p class="muted table-empty">{empty}</p>
  return (
    <table class="table" aria-label={label}>
      <thead>
        <tr>
          {columns.map(({ title, kind, hint, sort }) => (
            <th scope="col" class={kind} title={hint} aria-sort={sort?.order}>
              {sort ? (
                <button onClick={sort.toggle}>{title}</button>
              ) : (
                <span class={kind === 'action' ? 'visually-hidden' : undefined}>{title}</span>
              )}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row, index) => (
          <tr key={keyOf(row, index)}>
            {columns.map(({ title, kind, cell }) => (
              <td class={kind} data-title={title}>
                {cell(row)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** Text from a client, with invisible characters escaped, so that it cannot hide or reorder its surroundings. */
export function Untrusted({ text }: { readonly text: string }) {
  return <bdi>{escapeKey(bytesOf(text))}</bdi>
}

interface KeyLinkProps {
  readonly name: Bytes
  readonly isPrefix?: boolean
  /** True if `name` is only the start of the key. */
  readonly isTruncated?: boolean
}

/** A key or prefix that opens in the Keys page. */
export function KeyLink({ name, isPrefix = false, isTruncated = false }: KeyLinkProps) {
  const text = escapeKey(name)
  const place: Record<string, string> =
    isPrefix || isTruncated
      ? { prefix: text }
      : { prefix: escapeKey(name.slice(0, name.lastIndexOf('/') + 1)), key: text }
  return (
    <a href={href('keys', place)}>
      {name === '' ? 'all keys' : <code dir="ltr">{isTruncated ? `${text}…` : text}</code>}
    </a>
  )
}
