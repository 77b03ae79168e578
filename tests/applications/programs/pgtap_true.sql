-- True assertions about pgtap_schema.sql.
BEGIN;
SELECT plan(109);

-- Values.
SELECT ok(true);
SELECT is(shop.with_tax(10), 12.0);
SELECT is(NULL::int, NULL);
SELECT is(ARRAY[1, 2], ARRAY[1, 2]);
SELECT isnt('a'::text, 'b');
SELECT matches('quire'::text, '^q.*e$');
SELECT imatches('Quire'::text, '^q');
SELECT alike('quire'::text, 'q%');
SELECT unalike('quire'::text, 'p%');
SELECT cmp_ok(2, '>', 1);
SELECT isa_ok(now(), 'timestamptz');
SELECT todo('is reported, and does not count', 1);
SELECT fail();
SELECT skip('is left out', 1);

-- Errors.
SELECT throws_ok($$INSERT INTO shop.customers (name) VALUES ('Ada')$$, '23505');
SELECT throws_ok('INSERT INTO shop.orders (id, customer_id) VALUES (9, 99)', '23503');
SELECT throws_ok('UPDATE shop.orders SET total = -1', '23514');
SELECT throws_ok($$INSERT INTO shop.customers (name) VALUES (' ')$$, 'P0001', 'a customer needs a name');
SELECT throws_like($$SELECT 'nobody'::shop.email$$, '%violates check constraint%');
SELECT throws_matching('SELECT * FROM shop.nothing', 'does not exist');
SELECT lives_ok('CALL shop.pay(3)');
SELECT performs_ok('SELECT count(*) FROM shop.orders', 60000);

-- Results.
PREPARE open_ids AS SELECT id FROM shop.open_orders ORDER BY id;
DECLARE names CURSOR FOR SELECT name::text FROM shop.customers ORDER BY id;
SELECT results_eq('open_ids', ARRAY[1, 2]);
SELECT results_eq('names'::refcursor, $$VALUES ('Ada'), ('Bo')$$);
SELECT results_eq('SELECT customer_id, sum(total) FROM shop.orders GROUP BY 1 ORDER BY 1', 'VALUES (1, 30.0), (2, 5.0)');
SELECT results_eq('UPDATE shop.orders SET total = 6 WHERE id = 3 RETURNING id', ARRAY[3]);
SELECT results_ne('open_ids', ARRAY[2, 1]);
SELECT set_eq('SELECT customer_id FROM shop.orders', ARRAY[2, 1]);
SELECT set_eq('open_ids', 'VALUES (2), (1)');
SELECT set_ne('SELECT id FROM shop.orders', ARRAY[1]);
SELECT set_has('SELECT id FROM shop.orders', 'VALUES (3)');
SELECT set_hasnt('SELECT id FROM shop.orders', 'VALUES (4)');
SELECT bag_eq('SELECT customer_id FROM shop.orders', ARRAY[1, 2, 1]);
SELECT bag_has('SELECT customer_id FROM shop.orders', 'VALUES (1), (1)');
SELECT is_empty('SELECT FROM shop.events');
SELECT isnt_empty('SELECT * FROM shop.orders');
SELECT row_eq('SELECT * FROM shop.customers WHERE id = 1', ROW(1, 'Ada', NULL)::shop.customers);

-- All objects of a kind.
SELECT schemas_are(ARRAY['public', 'shop', 'tests']);
SELECT tables_are('shop', ARRAY['customers', 'orders', 'events', 'events_2026']);
SELECT partitions_are('shop', 'events', ARRAY['shop.events_2026']::name[]);
SELECT views_are('shop', ARRAY['open_orders']);
SELECT materialized_views_are('shop', ARRAY['totals']);
SELECT sequences_are('shop', ARRAY['customers_id_seq']);
SELECT columns_are('shop', 'customers', ARRAY['id', 'name', 'email']);
SELECT indexes_are('shop', 'orders', ARRAY['orders_pkey', 'orders_by_customer']);
SELECT triggers_are('shop', 'customers', ARRAY['trim_name']);
SELECT functions_are('shop', ARRAY['with_tax', 'trim_name', 'pay']);
SELECT types_are('shop', ARRAY['state', 'address', 'email']);
SELECT domains_are('shop', ARRAY['email']);
SELECT enums_are('shop', ARRAY['state']);
SELECT policies_are('shop', 'orders', ARRAY['small_orders']);

-- Single objects.
SELECT has_schema('shop');
SELECT has_table('shop'::name, 'orders'::name);
SELECT hasnt_table('shop'::name, 'open_orders'::name);
SELECT has_view('shop'::name, 'open_orders'::name);
SELECT has_composite('shop', 'address', 'has a composite type');
SELECT has_type('shop'::name, 'state'::name);
SELECT enum_has_labels('shop', 'state', ARRAY['open', 'paid']);
SELECT domain_type_is('shop', 'email', 'pg_catalog', 'text', 'is a domain over text');
SELECT has_language('plpgsql');
SELECT has_extension('plpgsql');
SELECT has_cast('integer', 'bigint');
SELECT has_operator('integer', '+', 'integer');
SELECT is_partitioned('shop'::name, 'events'::name);
SELECT is_partition_of('shop', 'events_2026', 'shop', 'events'::name);

-- Columns, constraints and indexes.
SELECT has_column('shop', 'orders', 'total', 'has a column');
SELECT col_type_is('shop', 'orders', 'total', 'numeric(10,2)', 'has a type');
SELECT col_not_null('shop', 'customers', 'name', 'is NOT NULL');
SELECT col_is_null('shop', 'customers', 'email', 'may be NULL');
SELECT col_has_default('shop', 'customers', 'id', 'has a default');
SELECT col_default_is('shop', 'orders', 'state', 'open'::shop.state, 'has a constant default');
SELECT col_default_is('shop', 'orders', 'placed_at', 'now()'::text, 'has a computed default');
SELECT has_pk('shop', 'orders', 'has a primary key');
SELECT col_is_pk('shop', 'orders', 'id', 'is the primary key');
SELECT col_is_fk('shop', 'orders', 'customer_id', 'is a foreign key');
SELECT fk_ok('shop', 'orders', 'customer_id', 'shop', 'customers', 'id'::name);
SELECT col_is_unique('shop', 'customers', 'name', 'is unique');
SELECT col_has_check('shop', 'orders', 'total', 'has a check');
SELECT has_index('shop', 'orders', 'orders_by_customer', ARRAY['customer_id', 'placed_at']);
SELECT has_index('shop', 'customers', 'customers_by_email', 'lower((email)::text)', 'has an index of an expression');
SELECT index_is_unique('shop', 'customers', 'customers_by_email');
SELECT index_is_primary('shop', 'orders', 'orders_pkey');
SELECT index_is_type('shop', 'orders', 'orders_by_customer', 'btree');
SELECT is_indexed('shop', 'customers', 'name'::name);

-- Functions and triggers.
SELECT has_function('shop', 'with_tax', ARRAY['numeric']);
SELECT function_returns('shop', 'with_tax', ARRAY['numeric'], 'numeric');
SELECT function_lang_is('shop', 'trim_name', 'plpgsql'::name);
SELECT volatility_is('shop', 'with_tax', ARRAY['numeric'], 'immutable');
SELECT is_strict('shop', 'with_tax', ARRAY['numeric']);
SELECT is_definer('shop', 'trim_name'::name);
SELECT is_procedure('shop', 'pay'::name);
SELECT is_aggregate('pg_catalog', 'sum', ARRAY['integer']);
SELECT trigger_is('shop', 'customers', 'trim_name', 'shop', 'trim_name'::name);

-- Roles, owners and privileges.
SELECT has_role('staff');
SELECT has_user('clerk');
SELECT isnt_superuser('clerk');
SELECT is_member_of('staff', 'clerk');
SELECT db_owner_is(current_database(), current_user);
SELECT table_owner_is('shop', 'orders', current_user);
SELECT function_owner_is('shop', 'with_tax', ARRAY['numeric'], current_user);
SELECT database_privs_are(current_database(), 'clerk', ARRAY['CONNECT', 'TEMPORARY']);
SELECT schema_privs_are('shop', 'clerk', ARRAY['USAGE']);
SELECT table_privs_are('shop', 'orders', 'clerk', ARRAY['SELECT', 'INSERT']);
SELECT column_privs_are('shop', 'customers', 'name', 'clerk', ARRAY['SELECT']);
SELECT sequence_privs_are('shop', 'customers_id_seq', 'clerk', '{}'::name[]);
SELECT function_privs_are('shop', 'with_tax', ARRAY['numeric'], 'clerk', ARRAY['EXECUTE']);
SELECT policy_roles_are('shop', 'orders', 'small_orders', ARRAY['clerk']);
SELECT policy_cmd_is('shop', 'orders', 'small_orders'::name, 'select');
SET LOCAL ROLE clerk;
SELECT set_eq('SELECT id FROM shop.orders', ARRAY[1, 3]);
SELECT throws_ok('DELETE FROM shop.orders', '42501');
RESET ROLE;

SELECT * FROM finish();
ROLLBACK;
