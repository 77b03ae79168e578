// A real S3 server for a cluster, behind a relay at which a test cuts it off. scripts/test-console.sh sets S3_SERVER.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { freePorts } from './server.mjs'

/** @typedef {import('node:net').Socket} Socket */

export const BUCKET = 'private-bucket'

const CREDENTIALS = { AWS_ACCESS_KEY_ID: 'quire', AWS_SECRET_ACCESS_KEY: 'quirequire' }

export class Store {
  url = `s3://${BUCKET}/console`
  /** @type {'answers' | 'hangs' | 'refuses'} */
  #behaviour = 'answers'
  /** @type {Set<Socket>} */
  #clients = new Set()
  #relay = createServer((client) => this.#accept(client))

  static async launch() {
    const store = new Store(await mkdtemp(join(tmpdir(), 'quire-console-s3-')), await freePorts())
    await store.ready
    await once(store.#relay.listen(0, '127.0.0.1'), 'listening')
    return store
  }

  /**
   * @param {string} folder
   * @param {number} port
   */
  constructor(folder, port) {
    this.folder = folder
    this.port = port
    const args = [process.env.S3_SERVER ?? 'tests/s3/server.py', `--port=${port}`, `--bucket=${BUCKET}`, `--dir=${folder}`]
    this.process = spawn('python3', args, { env: { ...process.env, ...CREDENTIALS } })
    this.ended = once(this.process, 'close')
    process.on('exit', () => this.process.kill('SIGKILL'))
    let log = ''
    this.ready = new Promise((resolve, reject) => {
      for (const stream of [this.process.stdout, this.process.stderr]) {
        stream.on('data', (text) => (log += text).includes('running and ready to use') && resolve(undefined))
      }
      this.ended.then(() => reject(new Error(`the S3 server has ended:\n${log}`)), reject)
    })
  }

  /** The variables by which a node reaches the store. */
  environment() {
    const { port } = /** @type {import('node:net').AddressInfo} */ (this.#relay.address())
    return { ...CREDENTIALS, AWS_ENDPOINT: `http://127.0.0.1:${port}`, AWS_REGION: 'us-east-1', AWS_ALLOW_HTTP: 'true' }
  }

  /**
   * Changes how the store treats requests, also those of open connections.
   * @param {'answers' | 'hangs' | 'refuses'} behaviour
   */
  behave(behaviour) {
    this.#behaviour = behaviour
    for (const client of this.#clients) {
      if (behaviour === 'hangs') client.unpipe().resume()
      else client.destroy()
    }
  }

  /** @param {Socket} client */
  #accept(client) {
    this.#clients.add(client)
    // A node resets the connection of a request that it gives up.
    client.on('error', () => client.destroy()).on('close', () => this.#clients.delete(client))
    if (this.#behaviour === 'refuses') return client.resetAndDestroy()
    if (this.#behaviour === 'hangs') return client.resume()
    const server = connect(this.port, '127.0.0.1').on('error', () => client.destroy())
    client.on('close', () => server.destroy())
    return client.pipe(server).pipe(client)
  }

  async stop() {
    this.behave('refuses')
    this.#relay.close()
    this.process.kill('SIGKILL')
    await this.ended
    await rm(this.folder, { recursive: true, force: true })
  }
}
