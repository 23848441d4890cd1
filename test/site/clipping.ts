/**
 * A script that lists the parts of a page that are cut off on the right.
 *
 * @param mayScroll a selector for those that the reader may have to scroll
 */
export function clippedParts(mayScroll = ':not(*)'): string {
  return `Array.from(document.querySelectorAll('html, main pre, main table'))
    .filter((part) => part.scrollWidth > part.clientWidth)
    .filter((part) => !(part.matches('${mayScroll}') && getComputedStyle(part).overflowX === 'auto'))
    .map((part) => part.tagName + ' by ' + (part.scrollWidth - part.clientWidth) + ' px: ' + part.textContent.slice(0, 40))`
}
