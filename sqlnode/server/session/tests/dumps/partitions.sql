CREATE TABLE customer (id int PRIMARY KEY, grace interval day to second(0)) PARTITION BY HASH (id);
CREATE TABLE customer_0 PARTITION OF customer FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE customer_1 PARTITION OF customer FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE payment (
    id serial, customer int REFERENCES customer MATCH FULL, day date, kind text, amount int CHECK (amount > 0),
    PRIMARY KEY (id, day, kind)
) PARTITION BY RANGE (day);
CREATE INDEX ON payment (lower(kind));
CREATE TABLE payment_old PARTITION OF payment FOR VALUES FROM (MINVALUE) TO ('2026-01-01');
CREATE TABLE payment_new PARTITION OF payment DEFAULT PARTITION BY LIST (kind);
CREATE TABLE payment_card PARTITION OF payment_new (amount DEFAULT 5) FOR VALUES IN ('card', 'it''s');
INSERT INTO customer SELECT n, '1 2:03:04.5' FROM generate_series(1, 8) n;
INSERT INTO payment (customer, day, kind, amount) VALUES (1, '2025-05-05', 'cash', 3), (3, '2026-05-05', 'card', 4);
