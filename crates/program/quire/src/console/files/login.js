// The login: a role's name and password, as for psql.

import { hasExpired, logIn, problemOf } from './api.js'
import { h, redraw, show } from './dom.js'
import { alert } from './parts.js'

/**
 * @param {string} label
 * @param {import('./dom.js').Attributes} attributes
 */
function field(label, attributes) {
  return h('label', {}, label, h('input', { autocapitalize: 'off', spellcheck: 'false', ...attributes }))
}

/** @param {() => void} enter what follows a login */
export function showLogin(enter) {
  /** @type {import('./api.js').Problem | null} */
  let problem = hasExpired() ? { message: 'Your login has ended. Log in again.' } : null
  let isWaiting = false

  /** @param {SubmitEvent & {target: HTMLFormElement}} event */
  async function onsubmit(event) {
    event.preventDefault()
    const form = new FormData(event.target)
    const [user, password, database] = ['user', 'password', 'database'].map((name) => String(form.get(name)))
    problem = null
    isWaiting = true
    redraw()
    try {
      await logIn({ user, password, database })
      enter()
    } catch (error) {
      problem = problemOf(error)
      isWaiting = false
      redraw()
      passwordField()?.select()
    }
  }

  const passwordField = () => /** @type {HTMLInputElement | null} */ (document.querySelector('[name=password]'))
  const form = () =>
    h(
      'form',
      { class: 'card', method: 'post', onsubmit },
      h('h1', { class: 'brand' }, h('img', { src: 'icon.svg', alt: '' }), 'Quire'),
      h('p', {}, 'Log in as a role of the database. You will see and do what that role may.'),
      field('Role', { name: 'user', value: 'quire', required: true, autocomplete: 'username' }),
      field('Password', { name: 'password', type: 'password', autocomplete: 'current-password' }),
      field('Database', { name: 'database', value: 'quire', required: true }),
      problem && alert(problem),
      h('button', { class: 'primary', disabled: isWaiting }, 'Log in'),
    )
  document.title = 'Log in · Quire'
  show(() => [h('main', { class: 'login', 'data-key': 'login' }, form())])
  passwordField()?.focus()
}
