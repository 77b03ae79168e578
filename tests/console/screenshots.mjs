// Pictures of the pages, for a person to look at. They go into the folder that CONSOLE_SCREENSHOTS names; without it, none is made.

import { join } from 'node:path'
import process from 'node:process'

export const VIEWPORT = { width: 1440, height: 900 }

/**
 * @param {import('playwright-core').Page} page
 * @param {string} name
 */
export async function screenshot(page, name) {
  const folder = process.env.CONSOLE_SCREENSHOTS
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`), fullPage: true, caret: 'initial' })
}
