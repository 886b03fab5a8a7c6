/** The colours of the nodes. A node keeps its colour while others come and go. */

/** The number of colours that style.css defines. */
const colours = 8
/** @type {Map<string, number>} */
const slots = new Map()

/** @param {string[]} ids All present nodes. */
export function assignColours(ids) {
  for (const id of slots.keys()) if (!ids.includes(id)) slots.delete(id)
  for (const id of ids.filter((id) => !slots.has(id))) {
    const taken = new Set(slots.values())
    let slot = 0
    while (taken.has(slot)) slot++
    slots.set(id, slot)
  }
}

/** @param {string} [id] */
export function nodeColour(id = '') {
  const slot = slots.get(id)
  return slot === undefined ? 'elsewhere' : `node-${slot % colours}`
}
