// The screen is a function of the state. Each redraw builds it anew and changes only what differs, so that focus, selection and
// scrolling outlive a refresh. A string always becomes a text node: nothing here parses HTML.

/** @typedef {Node | string | null | undefined | false} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => void)>} Attributes */

/** The handlers that an element may have. They are properties, so that a redraw can replace them. */
const HANDLERS = ['onclick', 'oninput', 'onkeydown', 'onsubmit', 'onpointermove', 'onpointerleave', 'onblur']

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {(Child | Child[])[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name)) Reflect.set(element, name, value)
    else if (value === true) element.setAttribute(name, '')
    else if (typeof value === 'string' || typeof value === 'number') element.setAttribute(name, String(value))
  }
  for (const child of children.flat()) if (child) element.append(child)
  return element
}

/**
 * An HTML element. Among its siblings it keeps its identity by `data-key`, else by its place.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} attributes
 * @param {(Child | Child[])[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children)
}

/**
 * An SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {(Child | Child[])[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)
}

/** @param {Element} parent */
function childrenByKey(parent) {
  /** @type {Map<string, ChildNode>} */
  const children = new Map()
  let place = 0
  for (const child of parent.childNodes) {
    const own = child instanceof Element ? child.getAttribute('data-key') : null
    const key = `${child.nodeName} key ${own}`
    children.set(own === null || children.has(key) ? `${child.nodeName} place ${place++}` : key, child)
  }
  return children
}

/**
 * Makes `shown` like `wanted`, which is used up.
 * @param {Node} shown
 * @param {Node} wanted
 */
function update(shown, wanted) {
  if (!(shown instanceof Element && wanted instanceof Element)) {
    if (shown.nodeValue !== wanted.nodeValue) shown.nodeValue = wanted.nodeValue
    return
  }
  for (const name of shown.getAttributeNames()) if (!wanted.hasAttribute(name)) shown.removeAttribute(name)
  for (const { name, value } of wanted.attributes) if (shown.getAttribute(name) !== value) shown.setAttribute(name, value)
  for (const name of HANDLERS) Reflect.set(shown, name, Reflect.get(wanted, name))

  const [before, after] = [childrenByKey(shown), childrenByKey(wanted)]
  for (const [key, child] of before) if (!after.has(key)) child.remove()
  let next = shown.firstChild
  for (const [key, child] of after) {
    const kept = before.get(key)
    if (kept) update(kept, child)
    if (kept === next) next = kept.nextSibling
    else shown.insertBefore(kept ?? child, next)
  }
}

/** @type {() => Child[]} */
let drawScreen = () => []

/** @param {() => Child[]} draw what the screen is from now on */
export function show(draw) {
  drawScreen = draw
  redraw()
}

export function redraw() {
  const focused = document.activeElement
  update(/** @type {Element} */ (document.getElementById('console')), h('div', { id: 'console' }, drawScreen()))
  // An element that moves among its siblings loses the focus.
  if (focused instanceof HTMLElement && focused.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true })
}
