// Lines over time, in SVG that takes the width it is given.

import { h, redraw, svg } from './dom.js'
import { clock } from './format.js'

/** @typedef {{name: string, values: number[], tone?: 'warning' | 'bad'}} Line a value for each time; NaN where there is none */

/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {Line[]} lines
 * @property {(value: number) => string} format
 * @property {'count' | 'bytes' | 'share'} [scale] which numbers are round
 */

/** The times of a page's plots, evenly spaced, and the one that the reader points at in any of them. */
export class Timeline {
  /** @type {number[]} */
  times = []
  /** @type {number | null} */
  pointedAt = null

  /** The index of the time that is pointed at, or -1. A refresh shifts the times, so it need not be among them. */
  get pointed() {
    return this.times.findIndex((at) => at >= (this.pointedAt ?? Infinity))
  }

  /** @param {number | null} index */
  point(index) {
    const at = index === null ? null : this.times[Math.max(0, Math.min(Math.round(index), this.times.length - 1))]
    if (at === this.pointedAt) return
    this.pointedAt = at
    redraw()
  }

  /** The handlers of a plot: pointer and arrow keys. */
  handlers() {
    const last = this.times.length - 1
    return {
      /** @param {PointerEvent & {currentTarget: Element}} event */
      onpointermove: ({ clientX, currentTarget }) => {
        const { left, width } = currentTarget.getBoundingClientRect()
        this.point(((clientX - left) / width) * last)
      },
      /** @param {KeyboardEvent} event */
      onkeydown: (event) => {
        const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
        if (step) this.point((this.pointed < 0 ? last : this.pointed) + step)
      },
      onpointerleave: () => this.point(null),
      onblur: () => this.point(null),
    }
  }
}

/**
 * The top of the axis: a round number whose half is round too.
 * @param {Plot} plot
 */
function ceiling({ lines, scale }) {
  if (scale === 'share') return 1
  const highest = Math.max(0, ...lines.flatMap((line) => line.values).filter(Number.isFinite)) || 1
  if (scale === 'bytes') return 2 ** Math.ceil(Math.log2(Math.max(highest, 2 ** 21)))
  if (scale === 'count' && highest < 10) return 2 * Math.floor(highest / 2) + 2
  const power = 10 ** Math.floor(Math.log10(highest))
  return power * ([1, 2, 3, 4, 6, 8].find((factor) => factor * power >= highest) ?? 10)
}

/**
 * A line in a square of 100 by 100, broken where values are missing.
 * @param {Line} line
 * @param {number} top
 */
function drawLine({ values, tone }, top) {
  /** @type {[string, string][][]} */
  const stretches = []
  values.forEach((value, index) => {
    if (!Number.isFinite(value)) return
    if (!Number.isFinite(values[index - 1])) stretches.push([])
    stretches[stretches.length - 1].push([((100 * index) / (values.length - 1)).toFixed(2), (100 - (100 * value) / top).toFixed(2)])
  })
  // The first point comes twice, so that one that stands alone is a dot.
  const stroke = stretches.map((points) => `M${points[0]}L${points.join(' ')}`).join('')
  const area = stretches.map((points) => `M${points[0][0]},100L${points.join(' ')}V100Z`).join('')
  return svg('g', { class: `line ${tone ?? ''}` }, svg('path', { class: 'area', d: area }), svg('path', { class: 'stroke', d: stroke }))
}

/**
 * @param {Plot} plot
 * @param {Timeline} timeline
 */
function drawCanvas(plot, timeline) {
  const { times, pointed } = timeline
  const top = ceiling(plot)
  const levels = [0, 0.5, 1].flatMap((share) => {
    const y = `${100 - 100 * share}%`
    return [svg('line', { x2: '100%', y1: y, y2: y }), svg('text', { x: -6, y, dy: 4, 'text-anchor': 'end' }, share ? plot.format(top * share) : '0')]
  })
  const x = `${(100 * pointed) / (times.length - 1)}%`
  const isShort = times[times.length - 1] - times[0] < 300_000
  /** @param {number} index */
  const timeAt = (index) => clock(times[index]).slice(0, isShort ? 8 : 5)
  // A second line that is always zero would only hide the axis.
  const lines = plot.lines.filter((line, index) => index === 0 || line.values.some((value) => value > 0))
  return svg(
    'svg',
    { class: 'canvas', role: 'img', 'aria-label': `${plot.title} over time; arrow keys read earlier values`, tabindex: 0, ...timeline.handlers() },
    levels,
    svg('text', { y: '100%', dy: 16 }, timeAt(0)),
    svg('text', { x: '100%', y: '100%', dy: 16, 'text-anchor': 'end' }, timeAt(times.length - 1)),
    svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none' }, lines.map((line) => drawLine(line, top))),
    pointed >= 0 && svg('line', { class: 'pointer', x1: x, x2: x, y2: '100%' }),
  )
}

/**
 * A plot, headed by its latest values or by those that are pointed at.
 * @param {Plot} plot
 * @param {Timeline} timeline
 */
export function drawPlot(plot, timeline) {
  const { times, pointed } = timeline
  const readings = plot.lines.map(({ name, values, tone }) =>
    h('span', { class: `reading ${tone ?? ''}` }, h('b', {}, plot.format(values[pointed < 0 ? times.length - 1 : pointed])), ` ${name}`),
  )
  const title = h('div', { class: 'title' }, plot.title, pointed >= 0 && h('time', {}, clock(times[pointed])))
  return h('figure', { class: 'card plot' }, h('figcaption', {}, title, h('div', {}, readings)), h('div', { class: 'frame' }, drawCanvas(plot, timeline)))
}
