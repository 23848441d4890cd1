/** The text of a key, which wraps after a separator rather than inside a word. */
export function Name({ text }: { text: string }) {
  return <>{text.split(/(?<=[/:])/).map((part, at) => (at === 0 ? part : [<wbr />, part]))}</>
}
