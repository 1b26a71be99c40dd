\df
\df lib.*
\da lib.*
\dd
\sf lib.plus
\sf sizes(int[])
\sf refill
SELECT tgenabled, pg_get_triggerdef(oid) FROM pg_trigger ORDER BY tgname
SELECT counted(), obj_description('lib.plus'::regproc, 'pg_proc'), * FROM sizes(1, 9)
CALL refill(2)
INSERT INTO stock VALUES (3); INSERT INTO large_stock VALUES (4, 4); DELETE FROM stock WHERE id = 1
SELECT * FROM large_stock ORDER BY id
SELECT line FROM history ORDER BY id
INSERT INTO stock VALUES (9, -5)
DROP FUNCTION above
