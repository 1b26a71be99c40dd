SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA lib;
ALTER SCHEMA lib OWNER TO root;
CREATE TYPE lib.size AS ENUM (
    'small',
    'large'
);
ALTER TYPE lib.size OWNER TO root;
CREATE FUNCTION lib.plus(a integer, b integer DEFAULT 1) RETURNS integer
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    RETURN (a + b);
ALTER FUNCTION lib.plus(a integer, b integer) OWNER TO root;
COMMENT ON FUNCTION lib.plus(a integer, b integer) IS 'Adds';
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.stock (
    id integer NOT NULL,
    n integer DEFAULT lib.plus(4),
    label text,
    CONSTRAINT stock_n_check CHECK ((lib.plus(n) > 0))
);
ALTER TABLE public.stock OWNER TO root;
CREATE FUNCTION public.above(low integer) RETURNS SETOF public.stock
    LANGUAGE sql STABLE ROWS 5
    AS $$SELECT * FROM stock WHERE n > low$$;
ALTER FUNCTION public.above(low integer) OWNER TO root;
CREATE FUNCTION public.counted() RETURNS bigint
    LANGUAGE sql STABLE
    BEGIN ATOMIC
 SELECT count(*) AS count
    FROM public.stock;
END;
ALTER FUNCTION public.counted() OWNER TO root;
CREATE FUNCTION public.note() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  INSERT INTO history (line) VALUES (concat_ws(' ', TG_NAME, TG_ARGV[0], NEW));
  RETURN NEW;
END $$;
ALTER FUNCTION public.note() OWNER TO root;
CREATE PROCEDURE public.refill(IN amount integer, INOUT total integer DEFAULT NULL::integer)
    LANGUAGE sql
    AS $$UPDATE stock SET n = n + amount; SELECT lib.total(n) FROM stock$$;
ALTER PROCEDURE public.refill(IN amount integer, INOUT total integer) OWNER TO root;
CREATE FUNCTION public.sizes(VARIADIC ns integer[]) RETURNS TABLE(n integer, size lib.size)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'lib', 'public'
    AS $$
BEGIN
  FOREACH n IN ARRAY ns LOOP
    size := CASE WHEN plus(n) > 5 THEN 'large' ELSE 'small' END;
    RETURN NEXT;
  END LOOP;
END $$;
ALTER FUNCTION public.sizes(VARIADIC ns integer[]) OWNER TO root;
CREATE AGGREGATE lib.total(integer) (
    SFUNC = lib.plus,
    STYPE = integer,
    INITCOND = '100'
);
ALTER AGGREGATE lib.total(integer) OWNER TO root;
CREATE TABLE public.history (
    id integer NOT NULL,
    line text
);
ALTER TABLE public.history OWNER TO root;
CREATE SEQUENCE public.history_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE public.history_id_seq OWNER TO root;
ALTER SEQUENCE public.history_id_seq OWNED BY public.history.id;
CREATE VIEW public.large_stock AS
 SELECT above.id,
    above.n
   FROM public.above(3) above(id, n, label);
ALTER TABLE public.large_stock OWNER TO root;
ALTER TABLE ONLY public.history ALTER COLUMN id SET DEFAULT nextval('public.history_id_seq'::regclass);
COPY public.history (id, line) FROM stdin;
1	added it's (1,5,rope)
2	added it's (2,5,sail)
3	late (1,5,rope)
4	late (2,5,sail)
\.
COPY public.stock (id, n, label) FROM stdin;
1	5	rope
2	5	sail
\.
SELECT pg_catalog.setval('public.history_id_seq', 4, true);
ALTER TABLE ONLY public.stock
    ADD CONSTRAINT stock_pkey PRIMARY KEY (id);
CREATE INDEX stock_next ON public.stock USING btree (lib.plus(n, 2));
CREATE TRIGGER added BEFORE INSERT ON public.stock FOR EACH ROW EXECUTE FUNCTION public.note('it''s');
COMMENT ON TRIGGER added ON public.stock IS 'Keeps history';
CREATE TRIGGER grown AFTER UPDATE OF n ON public.stock FOR EACH ROW WHEN ((new.n > old.n)) EXECUTE FUNCTION public.note();
CREATE TRIGGER instead INSTEAD OF INSERT ON public.large_stock FOR EACH ROW EXECUTE FUNCTION public.note();
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON public.stock DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.note();
CREATE TRIGGER removed AFTER DELETE ON public.stock REFERENCING OLD TABLE AS gone FOR EACH STATEMENT EXECUTE FUNCTION public.note();
ALTER TABLE public.stock DISABLE TRIGGER removed;
