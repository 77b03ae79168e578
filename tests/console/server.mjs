// A `quire dev` and a cluster of processes of the tests' own, on loopback and with a password, and psql for them.

import { execFile, spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

/** @typedef {{user: string, password: string}} Role */
/** @typedef {{url: string, environment: Record<string, string>}} ObjectStore */

export const ADMIN = { user: 'quire', password: 'the admin’s password' }

/** Two compute nodes, three storage nodes and HTTP. */
const PORTS = 6

/** The environment without the settings of another Quire, PostgreSQL or object store. */
const ENVIRONMENT = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(QUIRE_|PG|AWS_)/.test(name)))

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
export async function freePorts() {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const first = randomInt(15_000, 32_000)
    if ((await Promise.all(Array.from({ length: PORTS }, (_, index) => isFree(first + index)))).every(Boolean)) return first
  }
  throw new Error('no free ports')
}

/**
 * What psql prints for a statement. It fails with the SQLSTATE in its message.
 * @param {string} statement
 * @param {number} port
 * @param {Role} role
 */
async function psql(statement, port, role, database = 'quire') {
  const target = `host=127.0.0.1 port=${port} user=${role.user}`
  const env = { ...ENVIRONMENT, PGPASSWORD: role.password, PGDATABASE: database }
  const { stdout } = await promisify(execFile)('psql', ['-XAtw', '-v', 'VERBOSITY=verbose', '-c', statement, target], { env })
  return stdout.trim()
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
   * @param {{role?: Role, node?: 0 | 1, database?: string}} options
   */
  psql(statement, { role = ADMIN, node = 0, database = 'quire' } = {}) {
    return psql(statement, this.port + node, role, database)
  }

  /**
   * Runs a statement in a session that then stays idle, and returns the function that closes the session.
   * @param {string} statement
   */
  idleAfter(statement) {
    const target = `host=127.0.0.1 port=${this.port} user=${ADMIN.user} dbname=quire`
    const env = { ...ENVIRONMENT, PGPASSWORD: ADMIN.password }
    const child = spawn('psql', ['-Xw', target], { env, stdio: ['pipe', 'ignore', 'inherit'] })
    child.stdin.write(`${statement};\n`)
    return () => child.kill()
  }

  /**
   * Starts a page server on a free port, and returns the function that stops it with a signal.
   * @param {string} name
   */
  startPageServer(name) {
    const flags = [`--storage=127.0.0.1:${this.port + 2}`, `--object-store=file://${this.folder}/data/objects`, '--listen=127.0.0.1:0']
    const child = spawn(this.process.spawnfile, ['pages', ...flags, `--node-name=${name}`], { env: ENVIRONMENT })
    const ended = once(child, 'close')
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (this.log += text))
    process.on('exit', () => child.kill('SIGKILL'))
    return async (/** @type {NodeJS.Signals} */ signal = 'SIGTERM') => {
      child.kill(signal)
      await ended
    }
  }

  async stop() {
    this.process.kill('SIGKILL')
    await this.ended
    await rm(this.folder, { recursive: true, force: true })
  }
}

/** Three storage nodes and a compute node, each a process that a test can kill. A storage node is named by its id. */
export class Cluster {
  log = ''
  /** @type {Map<number | 'compute', {child: import('node:child_process').ChildProcess, ended: Promise<unknown>}>} */
  #running = new Map()

  /**
   * @param {string} program
   * @param {ObjectStore} [store] by default a directory
   */
  static async launch(program, store) {
    const folder = await mkdtemp(join(tmpdir(), 'quire-console-'))
    await writeFile(join(folder, 'password'), ADMIN.password)
    return new Cluster(program, folder, await freePorts(), store ?? { url: `file://${folder}/objects`, environment: {} })
  }

  /**
   * @param {string} program
   * @param {string} folder
   * @param {number} port
   * @param {ObjectStore} store
   */
  constructor(program, folder, port, store) {
    this.store = store
    this.program = program
    this.folder = folder
    this.port = port
    this.origin = `http://127.0.0.1:${port + 5}`
    for (const id of [1, 2, 3]) this.start(id)
    this.start('compute')
    process.on('exit', () => this.#running.forEach(({ child }) => child.kill('SIGKILL')))
  }

  /** @param {number | 'compute'} node */
  start(node) {
    const address = (/** @type {number} */ offset) => `127.0.0.1:${this.port + offset}`
    const flags =
      node === 'compute'
        ? { listen: address(0), storage: [1, 2, 3].map(address), http: address(5), 'cache-dir': 'cache', 'admin-password-file': 'password' }
        : {
            'node-id': node,
            listen: address(node),
            peers: [1, 2, 3].map((id) => `${id}=${address(id)}`),
            'data-dir': `storage-${node}`,
            'object-store': this.store.url,
          }
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
    const env = { ...ENVIRONMENT, ...this.store.environment }
    const child = spawn(this.program, [node === 'compute' ? 'compute' : 'storage', ...args], { cwd: this.folder, env })
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (this.log += text))
    this.#running.set(node, { child, ended: once(child, 'close') })
  }

  /** @param {number | 'compute'} node */
  async kill(node) {
    const running = this.#running.get(node)
    running?.child.kill('SIGKILL')
    await running?.ended
    this.#running.delete(node)
  }

  /** @param {string} statement */
  psql(statement) {
    return psql(statement, this.port, ADMIN)
  }

  /** What `quire admin status` prints. */
  status() {
    return this.admin('status')
  }

  /** @param {string[]} words what follows `quire admin` */
  admin(...words) {
    const storage = [1, 2, 3].map((id) => `127.0.0.1:${this.port + id}`)
    return promisify(execFile)(this.program, ['admin', ...words, `--storage=${storage}`], { env: ENVIRONMENT })
  }

  /**
   * Repeats a query for up to a minute and a half, until it succeeds and returns true.
   * @param {string} what
   * @param {string} query
   */
  async until(what, query) {
    const deadline = Date.now() + 90_000
    for (let answer; (answer = await this.psql(query).catch(String)) !== 't'; await sleep(250)) {
      if (Date.now() > deadline) throw new Error(`waited in vain until ${what}: ${answer}\n${this.log}`)
    }
  }

  async stop() {
    await Promise.all([...this.#running.keys()].map((node) => this.kill(node)))
    await rm(this.folder, { recursive: true, force: true })
  }
}
