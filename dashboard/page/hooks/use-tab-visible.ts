import { useLayoutEffect, useState } from 'preact/hooks'

/** Returns whether the user can see this tab of the browser. */
export function useTabVisible(): boolean {
  const [isVisible, setVisible] = useState(!document.hidden)
  useLayoutEffect(() => {
    const onChange = () => setVisible(!document.hidden)
    document.addEventListener('visibilitychange', onChange)
    return () => document.removeEventListener('visibilitychange', onChange)
  }, [])
  return isVisible
}
