/** The geometry of a ring of partitions, in a view box from -130 to 130. */

import { shape } from './elements.js'

/** The most arcs that are drawn. With more partitions, neighbours share an arc. */
const arcsMax = 512

/** @param {number} total */
export const partitionsPerArc = (total) => Math.ceil(total / arcsMax)

/**
 * The arc of a partition between two radii.
 * @type {(partition: number, total: number, radii: [number, number], classes: string) => Element}
 */
export function arc(partition, total, [inner, outer], classes) {
  const size = partitionsPerArc(total)
  const first = partition - (partition % size)
  const point = (/** @type {number} */ turn, /** @type {number} */ r) => {
    const angle = turn * 2 * Math.PI - Math.PI / 2
    return `${(Math.cos(angle) * r).toFixed(2)} ${(Math.sin(angle) * r).toFixed(2)}`
  }
  const [a, b] = [(first + size * 0.06) / total, (first + size * 0.94) / total]
  const large = b - a > 0.5 ? 1 : 0
  const d = `M${point(a, inner)}L${point(a, outer)}A${outer} ${outer} 0 ${large} 1 ${point(b, outer)}L${point(b, inner)}A${inner} ${inner} 0 ${large} 0 ${point(a, inner)}Z`
  return shape('path', { d, class: classes, 'data-partition': first })
}

/**
 * Divides the arc of a partition into one band for each of the classes.
 * @type {(partition: number, total: number, radii: [number, number], classes: string[]) => Element[]}
 */
export function bands(partition, total, [inner, outer], classes) {
  const width = (outer - inner) / classes.length
  return classes.map((name, i) =>
    arc(partition, total, [inner + i * width, inner + (i + 1) * width], `band ${name}`)
  )
}

/** @type {(figure: string, words: string) => Element[]} */
export const centre = (figure, words) => [
  shape('text', { class: 'ring-number', y: -2, 'text-anchor': 'middle' }, figure),
  shape('text', { class: 'ring-word', y: 16, 'text-anchor': 'middle' }, words)
]
