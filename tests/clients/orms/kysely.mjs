// What users of Kysely do: migrations under its lock, introspection, typed queries, transactions.

import assert from 'node:assert/strict'
import { require, run } from './checks.mjs'

const { Kysely, PostgresDialect, sql } = require('kysely')
const { Migrator } = require('kysely/migration')
const { jsonArrayFrom, jsonObjectFrom } = require('kysely/helpers/postgres')
const { Pool } = require('pg')

const db = new Kysely({ dialect: new PostgresDialect({ pool: new Pool({ max: 4 }) }) })

const migrations = {
  '1_person': {
    async up(db) {
      await db.schema
        .createTable('person')
        .addColumn('id', 'integer', (c) => c.primaryKey().generatedByDefaultAsIdentity())
        .addColumn('first_name', 'varchar(255)', (c) => c.notNull())
        .addColumn('gender', 'varchar(50)')
        .addColumn('created_at', 'timestamptz', (c) => c.defaultTo(sql`now()`).notNull())
        .execute()
    },
    down: (db) => db.schema.dropTable('person').execute(),
  },
  '2_pet': {
    async up(db) {
      await db.schema
        .createTable('pet')
        .addColumn('id', 'serial', (c) => c.primaryKey())
        .addColumn('name', 'text', (c) => c.notNull().unique())
        .addColumn('owner_id', 'integer', (c) => c.references('person.id').onDelete('cascade').notNull())
        .addColumn('species', 'text', (c) => c.check(sql`species in ('cat', 'dog')`))
        .execute()
      await db.schema.createIndex('pet_owner').on('pet').column('owner_id').execute()
    },
    down: (db) => db.schema.dropTable('pet').execute(),
  },
}

await run({
  async 'migrate under the advisory lock, from two at once'() {
    const migrator = () => new Migrator({ db, provider: { getMigrations: async () => migrations } })
    const done = await Promise.all([migrator().migrateToLatest(), migrator().migrateToLatest()])
    for (const { error } of done) assert.equal(error, undefined)
    assert.equal(done.flatMap(({ results }) => results).length, 2)
  },
  async 'migrate down and up'() {
    const migrator = new Migrator({ db, provider: { getMigrations: async () => migrations } })
    for (const { error } of [await migrator.migrateDown(), await migrator.migrateToLatest()]) assert.equal(error, undefined)
  },
  async 'introspection'() {
    const tables = await db.introspection.getTables()
    assert.deepEqual(tables.map(({ name }) => name), ['person', 'pet'])
    const id = tables[1].columns.find(({ name }) => name === 'id')
    assert.deepEqual([id.dataType, id.isAutoIncrementing, id.isNullable, id.hasDefaultValue], ['int4', true, false, true])
  },
  async 'insert … returning, on conflict'() {
    const people = [{ first_name: 'Jennifer', gender: 'female' }, { first_name: 'Arnold', gender: 'male' }]
    const ids = await db.insertInto('person').values(people).returning('id').execute()
    assert.deepEqual(ids, [{ id: 1 }, { id: 2 }])
    const pet = { name: 'Catto', owner_id: 1, species: 'cat' }
    await db.insertInto('pet').values(pet).execute()
    const again = db.insertInto('pet').values(pet).onConflict((c) => c.column('name').doUpdateSet((eb) => ({ owner_id: eb.ref('excluded.owner_id') })))
    assert.equal((await again.executeTakeFirst()).numInsertedOrUpdatedRows, 1n)
    await assert.rejects(db.insertInto('pet').values({ ...pet, name: 'x', species: 'fish' }).execute(), { code: '23514' })
  },
  async 'joins, subqueries, exists'() {
    const rows = await db
      .selectFrom('person')
      .leftJoin('pet', 'pet.owner_id', 'person.id')
      .select(['person.first_name', 'pet.name as pet'])
      .where((eb) => eb.or([eb.exists(eb.selectFrom('pet').select('id').whereRef('owner_id', '=', 'person.id')), eb('gender', '=', 'male')]))
      .orderBy('first_name')
      .execute()
    assert.deepEqual(rows, [{ first_name: 'Arnold', pet: null }, { first_name: 'Jennifer', pet: 'Catto' }])
  },
  async 'relations as json'() {
    const rows = await db
      .selectFrom('person')
      .select((eb) => [
        'id',
        jsonArrayFrom(eb.selectFrom('pet').select(['pet.id', 'pet.name']).whereRef('pet.owner_id', '=', 'person.id').orderBy('pet.name')).as('pets'),
        jsonObjectFrom(eb.selectFrom('pet').select('pet.species').whereRef('pet.owner_id', '=', 'person.id').limit(1)).as('first'),
      ])
      .orderBy('id')
      .execute()
    assert.deepEqual(rows.map(({ pets }) => pets.map(({ name }) => name)), [['Catto'], []])
    assert.deepEqual(rows.map(({ first }) => first), [{ species: 'cat' }, null])
  },
  async 'transaction with savepoint'() {
    const trx = await db.startTransaction().execute()
    await trx.insertInto('person').values({ first_name: 'Sly' }).execute()
    const after = await trx.savepoint('one').execute()
    await after.deleteFrom('person').execute()
    await after.rollbackToSavepoint('one').execute()
    await trx.commit().execute()
    assert.equal((await db.selectFrom('person').select(db.fn.countAll().as('n')).executeTakeFirst()).n, '3')
  },
  async 'update from, delete using, with'() {
    await db.updateTable('pet').from('person').set({ name: sql`first_name || '''s'` }).whereRef('owner_id', '=', 'person.id').execute()
    const rows = await db.with('gone', (c) => c.deleteFrom('pet').using('person').whereRef('owner_id', '=', 'person.id').returning('pet.name')).selectFrom('gone').selectAll().execute()
    assert.deepEqual(rows, [{ name: "Jennifer's" }])
  },
})
