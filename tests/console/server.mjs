// A `quire dev` of the tests' own, on loopback and with a password, and psql for it.

import { execFile, spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { promisify } from 'node:util'

/** @typedef {{user: string, password: string}} Role */

export const ADMIN = { user: 'quire', password: 'the admin’s password' }

/** Two compute nodes, three storage nodes and HTTP. */
const PORTS = 6

/** The environment without the settings of another Quire or PostgreSQL. */
const ENVIRONMENT = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(QUIRE_|PG)/.test(name)))

/**
 * @param {number} port
 * @returns {Promise<boolean>}
 */
function isFree(port) {
  return new Promise((resolve) => {
    const probe = createServer().on('error', () => resolve(false))
    probe.listen(port, '127.0.0.1', () => probe.close(() => resolve(true)))
  })
}

/** The first of consecutive free ports, below those that the kernel gives to outgoing connections. */
async function freePorts() {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const first = randomInt(15_000, 32_000)
    if ((await Promise.all(Array.from({ length: PORTS }, (_, index) => isFree(first + index)))).every(Boolean)) return first
  }
  throw new Error('no free ports')
}

export class Server {
  log = ''

  /** @param {string} program */
  static async launch(program) {
    const folder = await mkdtemp(join(tmpdir(), 'quire-console-'))
    await writeFile(join(folder, 'password'), ADMIN.password)
    return new Server(program, folder, await freePorts())
  }

  /**
   * @param {string} program
   * @param {string} folder
   * @param {number} port
   */
  constructor(program, folder, port) {
    this.folder = folder
    this.port = port
    this.origin = `http://127.0.0.1:${port + 5}`
    const flags = {
      'data-dir': 'data',
      'admin-password-file': 'password',
      'compute-nodes': 2,
      listen: `127.0.0.1:${port}`,
      'storage-listen': `127.0.0.1:${port + 2}`,
      http: `127.0.0.1:${port + 5}`,
    }
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
    this.process = spawn(program, ['dev', ...args], { cwd: folder, env: ENVIRONMENT })
    this.ended = once(this.process, 'close')
    for (const stream of [this.process.stdout, this.process.stderr]) stream.on('data', (text) => (this.log += text))
    process.on('exit', () => this.process.kill('SIGKILL'))
  }

  async isReady() {
    if (this.process.exitCode !== null || this.process.signalCode !== null) throw new Error(`quire dev has ended:\n${this.log}`)
    return this.log.includes('Quire is ready') && (await globalThis.fetch(`${this.origin}/readyz`)).ok
  }

  /**
   * What psql prints for a statement. It fails with the SQLSTATE in its message.
   * @param {string} statement
   * @param {{role?: Role, node?: 0 | 1}} options
   */
  async psql(statement, { role = ADMIN, node = 0 } = {}) {
    const target = `host=127.0.0.1 port=${this.port + node} user=${role.user} dbname=quire`
    const env = { ...ENVIRONMENT, PGPASSWORD: role.password }
    const { stdout } = await promisify(execFile)('psql', ['-XAtw', '-v', 'VERBOSITY=verbose', '-c', statement, target], { env })
    return stdout.trim()
  }

  /**
   * Starts a page server on a free port, and returns the function that stops it.
   * @param {string} name
   */
  startPageServer(name) {
    const flags = [`--storage=127.0.0.1:${this.port + 2}`, `--object-store=file://${this.folder}/data/objects`, '--listen=127.0.0.1:0']
    const child = spawn(this.process.spawnfile, ['pages', ...flags, `--node-name=${name}`], { env: ENVIRONMENT })
    const ended = once(child, 'close')
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (this.log += text))
    process.on('exit', () => child.kill('SIGKILL'))
    return async () => {
      child.kill('SIGTERM')
      await ended
    }
  }

  async stop() {
    this.process.kill('SIGKILL')
    await this.ended
    await rm(this.folder, { recursive: true, force: true })
  }
}
