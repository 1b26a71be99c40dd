CREATE TABLE a (
    early bigint DEFAULT nextval('a_id_seq'),
    id serial,
    source regclass DEFAULT 'a' CHECK (source = 'a'::regclass),
    kinds regtype[] DEFAULT ARRAY['a'::regtype, 'a[]'],
    is_own bool GENERATED ALWAYS AS (source = 'a'::regclass) STORED,
    EXCLUDE (id WITH =) WHERE (source = 'a'::regclass)
);
CREATE TABLE p (id int, source regclass DEFAULT 'p') PARTITION BY LIST (id);
CREATE TABLE q PARTITION OF p (source DEFAULT 'q') DEFAULT;

-- A written name means the new table, and a copied one keeps its meaning.
CREATE SCHEMA tenant;
SET search_path = tenant, public;
CREATE TABLE a (id serial, same bigint DEFAULT currval('a_id_seq'), source regclass DEFAULT 'a');
CREATE SCHEMA copied;
SET search_path = copied, public;
CREATE TABLE a (LIKE public.a INCLUDING ALL);
