// Questions that the console asks before it changes anything.

import { h } from './dom.js'

/**
 * Opens a dialog, and resolves to whether its reader has agreed.
 * @param {object} options
 * @param {string} options.question
 * @param {string} options.consequence
 * @param {import('./dom.js').Child[]} options.content
 * @param {string} options.no
 * @param {string | null} options.yes null if the action is not possible
 * @param {'primary' | 'danger'} options.tone
 * @returns {Promise<boolean>}
 */
export function ask({ question, consequence, content, no, yes, tone }) {
  const form = h('form', { method: 'dialog' }, content)
  const refuse = h('button', { type: 'button', autofocus: !form.querySelector('input'), onclick: () => dialog.close() }, no)
  form.append(h('div', { class: 'controls' }, refuse, yes && h('button', { class: tone, value: 'yes' }, yes)))
  const title = h('h2', { id: 'question' }, question)
  const dialog = h('dialog', { class: 'card', 'aria-labelledby': 'question' }, title, h('p', {}, consequence), form)
  document.body.append(dialog)
  dialog.showModal()
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove()
      resolve(dialog.returnValue === 'yes')
    }
  })
}
