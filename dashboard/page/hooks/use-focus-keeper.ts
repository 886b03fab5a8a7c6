import type { RefObject } from 'preact'
import { useLayoutEffect } from 'preact/hooks'

/**
 * Moves the focus to the enclosing card, or else to `main`, when the control that has it disappears or is disabled. A browser
 * drops the focus then, and a user of the keyboard or a screen reader has to find the place again.
 */
export function useFocusKeeper(main: RefObject<HTMLElement | null>): void {
  useLayoutEffect(() => {
    /** The control that had the focus last, and its card, which it no longer knows once it is removed. */
    let last: { control: Element; card: HTMLElement | null } | null = null

    function keep(): void {
      const { activeElement, body } = document
      if (last === null || document.querySelector('dialog[open]') !== null) return
      if (isUsable(last.control)) return
      if (activeElement !== null && activeElement !== body && isUsable(activeElement)) return
      const place = last.card !== null && isUsable(last.card) ? last.card : main.current
      place?.setAttribute('tabindex', '-1')
      place?.focus({ preventScroll: true })
    }

    // The dashboard stays until the page is left, and so do the listeners.
    document.addEventListener('focusin', ({ target }) => {
      if (target instanceof Element && target.closest('dialog') === null)
        last = { control: target, card: target.closest<HTMLElement>('.card') }
    })
    new MutationObserver(keep).observe(document.body, {
      subtree: true,
      childList: true,
      attributeFilter: ['hidden', 'disabled', 'open']
    })
  }, [])
}

function isUsable(element: Element): boolean {
  return element.checkVisibility() && !element.matches(':disabled')
}
