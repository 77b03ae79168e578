// What users of Drizzle do with Neon's serverless driver, over HTTP and over a WebSocket. On PostgreSQL the same checks run through pg.

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { answerOf, configureServerless, databaseUrl, labelled, load, run } from './checks.mjs'

const { asc, count, eq, gt, inArray, relations, sql } = load('drizzle-orm')
const { bigint, boolean, integer, jsonb, numeric, pgSchema, serial, text, timestamp } = load('drizzle-orm/pg-core')
const { Pool } = load('pg')

const isQuire = configureServerless()

/**
 * Defines the tables and their relations.
 * @param {string} name of their schema
 */
function tablesIn(name) {
  const schema = pgSchema(name)
  const users = schema.table('users', {
    id: serial().primaryKey(),
    name: text().notNull().unique(),
    role: schema.enum('role', ['reader', 'author'])().notNull().default('reader'),
    isActive: boolean('is_active').notNull().default(true),
    balance: numeric({ precision: 10, scale: 2 }),
    visits: bigint({ mode: 'bigint' }),
    profile: jsonb(),
    joined: timestamp({ withTimezone: true }),
  })
  const posts = schema.table('posts', {
    id: integer().primaryKey().generatedAlwaysAsIdentity(),
    authorId: integer('author_id').notNull(),
    title: text().notNull(),
    tags: text().array(),
  })
  const usersRelations = relations(users, (/** @type {any} */ { many }) => ({ posts: many(posts) }))
  const postsRelations = relations(posts, (/** @type {any} */ { one }) => ({
    author: one(users, { fields: [posts.authorId], references: [users.id] }),
  }))
  return { users, posts, usersRelations, postsRelations }
}

/**
 * Writes the migrations of those tables as drizzle-kit does.
 * @param {string} folder
 * @param {string} name of their schema
 */
function writeMigrations(folder, name) {
  const migrations = {
    '0000_users': [
      `CREATE SCHEMA "${name}";`,
      `CREATE TYPE "${name}"."role" AS ENUM('reader', 'author');`,
      `CREATE TABLE "${name}"."users" ("id" serial PRIMARY KEY NOT NULL, "name" text NOT NULL,
        "role" "${name}"."role" DEFAULT 'reader' NOT NULL, "is_active" boolean DEFAULT true NOT NULL, "balance" numeric(10, 2),
        "visits" bigint, "profile" jsonb, "joined" timestamp with time zone, CONSTRAINT "users_name_unique" UNIQUE("name"));`,
    ],
    '0001_posts': [
      `CREATE TABLE "${name}"."posts" ("id" integer PRIMARY KEY GENERATED ALWAYS AS IDENTITY (sequence name "${name}"."posts_id_seq"
        INCREMENT BY 1 MINVALUE 1 MAXVALUE 2147483647 START WITH 1 CACHE 1),
        "author_id" integer NOT NULL, "title" text NOT NULL, "tags" text[]);`,
      `ALTER TABLE "${name}"."posts" ADD CONSTRAINT "posts_author_id_users_id_fk" FOREIGN KEY ("author_id")
        REFERENCES "${name}"."users"("id") ON DELETE cascade ON UPDATE no action;`,
      `CREATE INDEX "posts_author" ON "${name}"."posts" USING btree ("author_id");`,
    ],
  }
  const entries = Object.entries(migrations).map(([tag, statements], idx) => {
    writeFileSync(`${folder}/${tag}.sql`, statements.join('--> statement-breakpoint\n'))
    return { idx, version: '7', when: 1_700_000_000_000 + idx, tag, breakpoints: true }
  })
  mkdirSync(`${folder}/meta`)
  writeFileSync(`${folder}/meta/_journal.json`, JSON.stringify({ version: '7', dialect: 'postgresql', entries }))
}

/**
 * Opens Drizzle over a transport, with tables in a schema of that name.
 * @param {'http' | 'websocket'} name
 */
async function open(name) {
  const driver = isQuire ? { http: 'neon-http', websocket: 'neon-serverless' }[name] : 'node-postgres'
  const { drizzle } = load(`drizzle-orm/${driver}`)
  const schema = tablesIn(name)
  let client = databaseUrl()
  if (!isQuire && name === 'http') {
    // The statements of a batch need one session.
    client = await new Pool({ connectionString: databaseUrl() }).connect()
  }
  return { name, db: drizzle(client, { schema }), migrate: load(`drizzle-orm/${driver}/migrator`).migrate, ...schema }
}

/**
 * Runs Drizzle's batch, which only the driver for HTTP has, or else the same as a transaction.
 * @param {any} db
 * @param {PromiseLike<unknown>[]} queries
 */
async function batch(db, queries) {
  if (isQuire) return db.batch(queries)
  await db.execute(sql`BEGIN`)
  try {
    const results = []
    for (const query of queries) results.push(await query)
    return results
  } finally {
    // After an error, this rolls back.
    await db.execute(sql`COMMIT`)
  }
}

/**
 * Checks that a query fails with an SQLSTATE, which Drizzle keeps in its error's cause.
 * @param {PromiseLike<unknown>} query
 * @param {string} code
 */
function fails(query, code) {
  return assert.rejects(Promise.resolve(query), (/** @type {{cause?: {code?: string}}} */ error) => error.cause?.code === code)
}

/** @typedef {Awaited<ReturnType<typeof open>>} Opened */

/** @param {Opened} opened */
async function userNames({ db, users }) {
  /** @type {{name: string}[]} */
  const rows = await db.select({ name: users.name }).from(users).orderBy(users.name)
  return rows.map(({ name }) => name)
}

/** @param {Opened} opened */
function commonChecks({ name, db, migrate, users, posts }) {
  return labelled(name, {
    async 'migrate, twice'() {
      using folder = mkdtempDisposableSync(`${tmpdir()}/drizzle-`)
      writeMigrations(folder.path, name)
      const config = { migrationsFolder: folder.path, migrationsTable: name }
      await migrate(db, config)
      await migrate(db, config)
      const { rows } = await db.execute(sql`SELECT id, hash, created_at FROM drizzle.${sql.identifier(name)} ORDER BY id`)
      assert.equal(rows.length, 2)
      return answerOf(rows)
    },
    async 'insert … returning'() {
      const joined = new Date('2024-02-29T12:34:56.789Z')
      const ada = { name: 'Ada', role: 'author', balance: '10.5', visits: 2n ** 60n, profile: { likes: ['é', 1] }, joined }
      const inserted = await db.insert(users).values([ada, { name: 'Bob' }]).returning()
      const written = [{ authorId: 1, title: 'Notes', tags: ['a,b', '"'] }, { authorId: 1, title: 'Engines' }]
      return answerOf([inserted, await db.insert(posts).values(written).returning()])
    },
    async 'upsert and update'() {
      const balance = sql`coalesce(${users.balance}, 0) + excluded.balance`
      const again = db.insert(users).values({ name: 'Ada', balance: '1.25' })
      const upserted = await again.onConflictDoUpdate({ target: users.name, set: { balance } }).returning()
      const skipped = await db.insert(users).values({ name: 'Bob' }).onConflictDoNothing()
      const updated = await db.update(users).set({ isActive: false }).where(inArray(users.name, ['Bob', 'nobody']))
      assert.deepEqual([skipped.rowCount, updated.rowCount], [0, 1])
      return answerOf(upserted)
    },
    async 'joins, groups and with'() {
      const counted = db.select({ authorId: posts.authorId, n: count().as('n') }).from(posts).groupBy(posts.authorId).having(gt(count(), 1))
      const busy = db.$with('busy').as(counted)
      return answerOf([
        await db.select().from(users).leftJoin(posts, eq(posts.authorId, users.id)).orderBy(users.id, posts.id),
        await db.with(busy).select({ name: users.name, n: busy.n }).from(users).innerJoin(busy, eq(busy.authorId, users.id)),
        await db.$count(posts),
      ])
    },
    async 'relational queries'() {
      return answerOf([
        await db.query.users.findMany({ orderBy: asc(users.id), with: { posts: { orderBy: asc(posts.title), limit: 5 } } }),
        await db.query.posts.findFirst({ where: eq(posts.title, 'Notes'), with: { author: { columns: { name: true, joined: true } } } }),
      ])
    },
    async 'prepared queries'() {
      const byName = db.select({ id: users.id }).from(users).where(eq(users.name, sql.placeholder('name'))).prepare('by_name')
      const found = []
      for (const name of ['Ada', 'Bob', 'nobody']) found.push(await byName.execute({ name }))
      assert.deepEqual(found, [[{ id: 1 }], [{ id: 2 }], []])
    },
    async 'errors'() {
      await fails(db.insert(users).values({ name: 'Ada' }), '23505')
      await fails(db.insert(posts).values({ authorId: 99, title: 'Nobody' }), '23503')
    },
    async 'delete, with a cascade'() {
      assert.deepEqual(await db.delete(users).where(eq(users.name, 'Ada')).returning({ id: users.id }), [{ id: 1 }])
      assert.equal(await db.$count(posts), 0)
    },
  })
}

const http = await open('http')
const websocket = await open('websocket')

await run({
  ...commonChecks(http),
  async 'http: batch'() {
    const { db, users } = http
    const add = (/** @type {string} */ name) => db.insert(users).values({ name }).returning({ name: users.name })
    const results = await batch(db, [add('Cy'), db.query.users.findMany({ columns: { name: true }, orderBy: asc(users.name) })])
    assert.deepEqual(results, [[{ name: 'Cy' }], [{ name: 'Bob' }, { name: 'Cy' }]])
    await assert.rejects(batch(db, [add('Di'), add('Bob')]), (/** @type {any} */ error) => (error.cause ?? error).code === '23505')
    assert.deepEqual(await userNames(http), ['Bob', 'Cy'])
  },
  ...commonChecks(websocket),
  async 'websocket: a transaction with a savepoint'() {
    const { db, users } = websocket
    const add = (/** @type {any} */ tx, /** @type {string[]} */ ...names) => tx.insert(users).values(names.map((name) => ({ name })))
    const keepFirst = async (/** @type {any} */ tx) => {
      await add(tx, 'Cy')
      await fails(tx.transaction((/** @type {any} */ nested) => add(nested, 'Di', 'Bob')), '23505')
    }
    const rollBack = async (/** @type {any} */ tx) => {
      await add(tx, 'Eve')
      tx.rollback()
    }
    await db.transaction(keepFirst, { isolationLevel: 'serializable' })
    await assert.rejects(db.transaction(rollBack), { message: 'Rollback' })
    assert.deepEqual(await userNames(websocket), ['Bob', 'Cy'])
  },
})
