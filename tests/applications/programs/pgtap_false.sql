-- All assertions but the first are false.
BEGIN;
SELECT plan(5);
SELECT pass();
SELECT is(1 + 1, 3);
SELECT results_eq('SELECT id, name::text FROM shop.customers ORDER BY id', $$VALUES (1, 'Eve'), (2, 'Bo')$$);
SELECT columns_are('shop', 'customers', ARRAY['id', 'name', 'email', 'phone']);
SELECT throws_ok('SELECT 1 / (count(*) - 2) FROM shop.customers', '23505');
SELECT * FROM finish();
ROLLBACK;
