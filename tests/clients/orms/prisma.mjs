// What users of Prisma's command line do: `db push`, `db pull`, and migrations. Its schema engine runs in Node, by the adapter of node-postgres.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { run } from './checks.mjs'

const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env

const CONFIG = `
import { PrismaPg } from '@prisma/adapter-pg'
import { ColumnTypeEnum } from '@prisma/driver-adapter-utils'
import { defineConfig } from 'prisma/config'

// The engine reads catalogs, whose types name and "char" the adapter refuses.
const CHAR = 18, NAME = 19, TEXT = 25

function readable(connection) {
  const { performIO, queryRaw } = connection
  let characters = []
  connection.performIO = async (query) => {
    const result = await performIO.call(connection, query)
    // A script of several statements has a list of results, which nobody reads.
    if (Array.isArray(result)) return result
    characters = result.fields.map((field) => field.dataTypeID === CHAR)
    for (const field of result.fields) if ([CHAR, NAME].includes(field.dataTypeID)) field.dataTypeID = TEXT
    return result
  }
  connection.queryRaw = async (query) => {
    const result = await queryRaw.call(connection, query)
    return { ...result, columnTypes: result.columnTypes.map((type, at) => (characters[at] ? ColumnTypeEnum.Character : type)) }
  }
  return connection
}

// The adapter drops a shadow database before it closes its connections to it, which PostgreSQL refuses.
function closedFirst(connection) {
  const { dispose } = connection
  connection.dispose = async () => {
    const pool = connection.underlyingDriver()
    await pool.end()
    pool.end = async () => {}
    await dispose.call(connection)
  }
  return connection
}

export default defineConfig({
  schema: 'schema.prisma',
  experimental: { adapter: true },
  engine: 'js',
  async adapter() {
    // By PGHOST and its kin: a connection string would win over the name of the shadow database.
    // The engine leaves its pools open, and each command would wait for them.
    const adapter = new PrismaPg({ allowExitOnIdle: true })
    const { connect, connectToShadowDb } = adapter
    adapter.connect = async () => readable(await connect.call(adapter))
    adapter.connectToShadowDb = async () => closedFirst(readable(await connectToShadowDb.call(adapter)))
    return adapter
  },
})
`

// With the client's own engine in the schema, the command line fetches no native query engine.
const models = (more) => `
generator client {
  provider   = "prisma-client-js"
  engineType = "client"
}

datasource db {
  provider = "postgresql"
  url      = env("DATABASE_URL")
}

enum Role {
  USER
  ADMIN
}

model User {
  id    Int       @id @default(autoincrement())
  email String    @unique
  role  Role      @default(USER)
  born  DateTime? @db.Date
  data  Json?
  tags  String[]
  posts Post[]
${more}}

model Post {
  id        BigInt   @id @default(autoincrement())
  title     String   @db.VarChar(100)
  price     Decimal? @db.Decimal(8, 2)
  createdAt DateTime @default(now())
  author    User     @relation(fields: [authorId], references: [id], onDelete: Cascade)
  authorId  Int

  @@index([authorId, createdAt(sort: Desc)])
}
`

const MORE = '  rank  Float     @default(1.5)\n  name  String?   @db.Char(10)\n'

function prisma(...words) {
  const env = { ...process.env, DATABASE_URL: `postgresql://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`, CHECKPOINT_DISABLE: '1', PRISMA_HIDE_UPDATE_MESSAGE: '1' }
  try {
    return execFileSync('node', ['node_modules/prisma/build/index.js', ...words], { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
  } catch (error) {
    throw new Error(`prisma ${words.join(' ')}: ${error.stdout}\n${error.stderr}`)
  }
}

fs.rmSync('migrations', { recursive: true, force: true })
fs.writeFileSync('prisma.config.mjs', CONFIG)
fs.writeFileSync('schema.prisma', models(''))

await run({
  'db push': () => assert.match(prisma('db', 'push', '--skip-generate'), /now in sync/),
  'db push finds no difference': () => assert.match(prisma('db', 'push', '--skip-generate'), /already in sync/),
  'db push of a change': () => {
    fs.writeFileSync('schema.prisma', models(MORE))
    assert.match(prisma('db', 'push', '--skip-generate'), /now in sync/)
  },
  'db pull gives the same models': () => {
    const pulled = prisma('db', 'pull', '--print')
    for (const line of fs.readFileSync('schema.prisma', 'utf8').split('\n')) {
      const words = line.trim().split(/\s+/).slice(0, 2).join(' ')
      // What refers to other models is named after them.
      if (!/^(posts|author|enum|datasource|provider|url|@@index) ?/.test(words)) assert.ok(pulled.replace(/\s+/g, ' ').includes(words), `${words} is not in\n${pulled}`)
    }
  },
  'migrate deploy': () => {
    prisma('db', 'push', '--skip-generate', '--force-reset')
    const script = prisma('migrate', 'diff', '--from-empty', '--to-schema-datamodel', 'schema.prisma', '--script')
    fs.mkdirSync('migrations/0001_init', { recursive: true })
    fs.writeFileSync('migrations/migration_lock.toml', 'provider = "postgresql"\n')
    fs.writeFileSync('migrations/0001_init/migration.sql', script)
    prisma('migrate', 'resolve', '--applied', '0001_init')
    fs.mkdirSync('migrations/0002_more')
    fs.writeFileSync('migrations/0002_more/migration.sql', 'ALTER TABLE "User" ADD COLUMN "seen" TIMESTAMP(3);\nCREATE INDEX "seen" ON "User"("seen");\n')
    assert.match(prisma('migrate', 'deploy'), /0002_more/)
  },
  'migrate status': () => assert.match(prisma('migrate', 'status'), /up to date/),
  'migrate deploy finds nothing to do': () => assert.match(prisma('migrate', 'deploy'), /No pending migrations/),
  'migrate dev': () => {
    fs.writeFileSync('schema.prisma', models(`${MORE}  seen  DateTime?\n  nick  String?\n\n  @@index([seen], map: "seen")\n`))
    assert.match(prisma('migrate', 'dev', '--skip-generate', '--name', 'nick'), /now in sync/)
    const made = fs.readdirSync('migrations').find((name) => name.endsWith('_nick'))
    assert.match(fs.readFileSync(`migrations/${made}/migration.sql`, 'utf8'), /^-- AlterTable\nALTER TABLE "User" ADD COLUMN +"nick" TEXT;\s*$/)
  },
  'migrate dev finds nothing to do': () => assert.match(prisma('migrate', 'dev', '--skip-generate'), /Already in sync/),
})
