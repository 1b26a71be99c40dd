SELECT id, name, email, kind, tags, "Mixed Case", extract(epoch FROM since) FROM customer ORDER BY id
SELECT * FROM sales.orders ORDER BY id
SELECT * FROM visit
SELECT * FROM sales.inventory ORDER BY item
SELECT * FROM best
SELECT * FROM ranking ORDER BY total
SELECT * FROM later
SELECT who, mail FROM named ORDER BY mail
SELECT id, orders FROM spending ORDER BY id
SELECT * FROM all_stock ORDER BY item
SELECT * FROM in_stock
SELECT thing, amount FROM doubled ORDER BY thing
SELECT * FROM next_ticket
SELECT last_value, is_called FROM restarted
SELECT nextval('restarted'), nextval('ticket') <= 8
SELECT sequencename, data_type, start_value, min_value, increment_by, cycle, cache_size FROM pg_sequences ORDER BY 1
SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid >= 16384 AND conname <> 'customer_kind_check' ORDER BY 1
SELECT indexdef FROM pg_indexes WHERE schemaname IN ('public', 'sales') ORDER BY indexname
SELECT description FROM pg_description WHERE objoid >= 16384 ORDER BY 1
INSERT INTO customer (name) VALUES ('Cy') RETURNING id, kind, tags
INSERT INTO sales.orders (customer) VALUES (3) RETURNING id
INSERT INTO visit DEFAULT VALUES RETURNING number
INSERT INTO all_stock VALUES ('bolt', 1) RETURNING *
INSERT INTO named (who) VALUES ('Dee') RETURNING *
INSERT INTO customer (name, email) VALUES ('Eve', 'ann@example.org')
INSERT INTO customer (name, kind) VALUES ('Eve', 'other')
INSERT INTO firms (name) VALUES ('Eve')
INSERT INTO sales.orders (customer) VALUES (77)
INSERT INTO sales.orders (customer, total) VALUES (1, 500)
INSERT INTO sales.orders (id, customer) VALUES (1, 1)
INSERT INTO sales.inventory (item) VALUES ('nail')
INSERT INTO label (id, word) VALUES (1, 'BLUE')
INSERT INTO label (id, word) VALUES (2, 'Red')
SELECT * FROM label ORDER BY id
