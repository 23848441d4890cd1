import { useLayoutEffect, useState } from 'preact/hooks'
import { Dialog } from './components.tsx'
import { PAGES } from './pages.ts'
import { href } from './route.ts'

/** Handles the keyboard shortcuts, and shows a button that lists them. */
export function Shortcuts() {
  const [isOpen, setOpen] = useState(false)
  useLayoutEffect(() => {
    let previous = ''
    const onKeyDown = (event: KeyboardEvent): void => {
      if (event.ctrlKey || event.metaKey || event.altKey) return
      if ((event.target as Element).closest('input, textarea, select, dialog')) return
      const page = previous === 'g' && PAGES.find(({ key }) => key === event.key)
      const search = event.key === '/' && document.querySelector<HTMLElement>('input[type=search]')
      previous = event.key
      if (page) location.assign(href(page.name))
      else if (search) search.focus()
      else if (event.key === '?') setOpen(true)
      else return
      event.preventDefault()
    }
    addEventListener('keydown', onKeyDown)
    return () => removeEventListener('keydown', onKeyDown)
  }, [])
  const shortcuts = [
    ...PAGES.flatMap(({ key, title }) =>
      key === undefined ? [] : [{ keys: ['g', key], action: `Go to ${title}` }],
    ),
    { keys: ['/'], action: 'Search' },
    { keys: ['?'], action: 'Show this list' },
    { keys: ['Esc'], action: 'Close a dialog' },
  ]
  return (
    <>
      <button class="quiet shortcuts-button" onClick={() => setOpen(true)}>
        Shortcuts
      </button>
      {isOpen && (
        <Dialog title="Keyboard shortcuts" onClose={() => setOpen(false)}>
          <dl class="shortcuts">
            {shortcuts.map(({ keys, action }) => (
              <>
                <dt>
                  {keys.map((key) => (
                    <kbd>{key}</kbd>
                  ))}
                </dt>
                <dd>{action}</dd>
              </>
            ))}
          </dl>
          <button onClick={() => setOpen(false)}>Close</button>
        </Dialog>
      )}
    </>
  )
}
