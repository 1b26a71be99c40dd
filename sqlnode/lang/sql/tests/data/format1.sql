-- What psql sent to the first release (commit 8261900) to make format1.hex.
CREATE SCHEMA shop;
CREATE SEQUENCE shop.tickets INCREMENT 5 START 100;
CREATE SEQUENCE gone;
CREATE TABLE shop.customers (
    id serial PRIMARY KEY,
    email text NOT NULL UNIQUE CHECK (email LIKE '%@%'),
    old text,
    tier varchar(10) NOT NULL DEFAULT 'basic' CHECK (tier IN ('basic', 'gold')),
    since date DEFAULT '2020-02-29',
    tags text[] DEFAULT '{}'
);
ALTER TABLE shop.customers DROP COLUMN old;
CREATE TABLE shop."Order Lines" (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    customer int NOT NULL REFERENCES shop.customers ON DELETE CASCADE,
    ticket int DEFAULT nextval('shop.tickets'),
    price numeric(8, 2) CONSTRAINT sane CHECK ("Order Lines".price BETWEEN 0 AND 1000),
    open bool NOT NULL DEFAULT true,
    extra jsonb DEFAULT '{"a": [1]}'
);
CREATE UNIQUE INDEX one_open ON shop."Order Lines" (customer) WHERE open AND price > 0;
CREATE INDEX by_price ON shop."Order Lines" (price);
COMMENT ON TABLE shop.customers IS 'who buys';
COMMENT ON COLUMN shop.customers.email IS 'where to write';
INSERT INTO shop.customers (email) VALUES ('a@example.org'), ('b@example.org');
INSERT INTO shop."Order Lines" (customer, price) VALUES (1, 9.5), (2, 20);

-- Expressions that follow the session.
SET search_path = shop, public;
CREATE TABLE public.sessional (
    n int DEFAULT nextval('tickets'),
    at timestamptz DEFAULT 'now',
    local timestamptz DEFAULT '2020-01-01 00:00'
);
RESET search_path;

-- Definitions that today's program would refuse.
CREATE TABLE dangling (a int, b int DEFAULT nextval('gone'));
INSERT INTO dangling (a) VALUES (1);
DROP SEQUENCE gone;
CREATE TABLE wide (c char(70000), t text CONSTRAINT fits CHECK (t::char(9000) <> 'no'));
INSERT INTO wide VALUES ('x', 'yes');

CREATE TABLE every_type (
    a bool, b int2, c int4, d int8, e float4, f float8, g numeric, h text, i varchar(5), j char(3), k bytea, l uuid,
    m timestamptz, n timestamp, o date, p time, q interval, r jsonb, s int[], u oid,
    PRIMARY KEY (a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q)
);
INSERT INTO every_type VALUES (
    true, -2, 3, -4, 1.5, -2.5, 12.340, 'é', 'five', 'ab', '\x00ff', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11',
    '2001-02-03 04:05:06+00', '1999-12-31 23:59:59.5', '1970-01-01', '12:34:56', '1 mon 2 days 00:00:03',
    '{"k": [null, 1.0]}', '{{1,2},{3,NULL}}', 7
);
