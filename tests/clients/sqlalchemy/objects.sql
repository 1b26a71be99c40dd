CREATE SCHEMA features;
SET search_path = features;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE DOMAIN code AS varchar(8) COLLATE "C" DEFAULT 'x' NOT NULL CONSTRAINT short CHECK (length(VALUE) < 5);
CREATE SEQUENCE tickets START 5;
CREATE TABLE parent (
    id int GENERATED ALWAYS AS IDENTITY (START 3 INCREMENT 2 CACHE 4) PRIMARY KEY,
    twice int GENERATED ALWAYS AS (id * 2) STORED,
    name text COLLATE "C" CONSTRAINT named CHECK (name <> '' AND name IN ('a', 'b')),
    moods mood[] DEFAULT '{sad}', code code, ticket bigint DEFAULT nextval('tickets'),
    during tstzrange, words tsvector, address inet, flags bit varying(4), at timetz(2), span interval day to second(3),
    document jsonb DEFAULT '{}', price numeric(6, 2) DEFAULT 1.5, made timestamp(3) DEFAULT CURRENT_TIMESTAMP,
    CONSTRAINT one_name UNIQUE NULLS NOT DISTINCT (name, ticket)
);
CREATE TABLE child (id serial, parent int, mood mood DEFAULT 'glad', PRIMARY KEY (id) INCLUDE (mood));
ALTER TABLE child ADD CONSTRAINT up FOREIGN KEY (parent) REFERENCES parent MATCH FULL ON DELETE SET NULL INITIALLY DEFERRED;
ALTER TABLE child ADD CONSTRAINT later CHECK (id > 0) NOT VALID;
CREATE INDEX lowered ON parent (lower(name), ticket DESC NULLS LAST) INCLUDE (price) WHERE price > 0;
CREATE INDEX paths ON parent USING gin (document jsonb_path_ops);
CREATE INDEX patterns ON parent (name text_pattern_ops) WITH (fillfactor = 70);
CREATE INDEX hashed ON parent USING hash (ticket);
CREATE TABLE log (day date) PARTITION BY RANGE (day);
CREATE TABLE old PARTITION OF log DEFAULT;
CREATE VIEW names AS SELECT id, name FROM parent;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) AS n FROM child;
CREATE UNIQUE INDEX total ON totals (n);
CREATE TEMP TABLE scratch (n int PRIMARY KEY);
CREATE TEMP VIEW glance AS SELECT 1 AS n;
COMMENT ON TABLE parent IS 'table';
COMMENT ON COLUMN parent.name IS 'column';
COMMENT ON CONSTRAINT up ON child IS 'key';
COMMENT ON VIEW names IS 'view';
