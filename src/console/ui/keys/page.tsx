import './keys.css'
import { useLayoutEffect, useState } from 'preact/hooks'
import type { PageProps } from '../route.ts'
import { unescapeKey, escapeKey } from './bytes.ts'
import { Changes } from './changes.tsx'
import { Editor } from './editor.tsx'
import { KeyView } from './key.tsx'
import { linkTo, type UrlState, parseUrlState } from './url-state.ts'
import { Tree } from './tree.tsx'

/** The Keys page: the tree, with the open key next to it. */
export function KeysPage({ params }: PageProps) {
  const place = parseUrlState(params)
  const [isAdding, setAdding] = useState(false)
  const [{ writes, message }, setDone] = useState({ writes: 0, message: '' })
  const onDone = (message: string): void => setDone({ writes: writes + 1, message })
  return (
    <div class="keys" data-open={place.key !== ''}>
      <div class="keys-bar keys-head">
        <h1>Keys</h1>
        <span class="keys-grow keys-done" role="status">
          {message}
        </span>
        <button onClick={() => setAdding(true)}>New key</button>
      </div>
      {place.since === '' ? (
        <section class="card keys-tree" aria-label="Tree">
          <Search place={place} />
          <Tree {...{ place, writes, onDone }} />
        </section>
      ) : (
        <Changes place={place} />
      )}
      {place.key !== '' && <KeyView key={place.key} {...{ place, writes, onDone }} />}
      {isAdding && (
        <Editor
          title="New key"
          name={place.prefix}
          isNew
          value=""
          onDone={onDone}
          onClose={() => setAdding(false)}
        />
      )}
    </div>
  )
}

function Search({ place }: { place: UrlState }) {
  const [prefix, setPrefix] = useState('')
  const [part, setPart] = useState('')
  useLayoutEffect(() => {
    setPrefix(escapeKey(place.prefix))
    setPart(escapeKey(place.part))
  }, [place.prefix, place.part])
  const search = (event: Event): void => {
    event.preventDefault()
    location.assign(linkTo({ prefix: unescapeKey(prefix), part: unescapeKey(part) }))
  }
  return (
    <form class="keys-search" role="search" onSubmit={search}>
      <label class="keys-field">
        Begins with
        <input
          value={prefix}
          spellcheck={false}
          autocapitalize="none"
          onInput={(event) => setPrefix(event.currentTarget.value)}
        />
      </label>
      <label class="keys-field">
        Contains
        <input
          type="search"
          value={part}
          spellcheck={false}
          onInput={(event) => setPart(event.currentTarget.value)}
        />
      </label>
      <button>Search</button>
    </form>
  )
}
