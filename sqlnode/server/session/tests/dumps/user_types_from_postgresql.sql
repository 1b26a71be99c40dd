-- What pg_dump 15 writes for user_types.sql in PostgreSQL, without comments.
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
CREATE SCHEMA kinds;
ALTER SCHEMA kinds OWNER TO root;
CREATE TYPE kinds."Rating" AS ENUM (
    'G',
    'PG',
    'PG-13',
    'it''s R'
);
ALTER TYPE kinds."Rating" OWNER TO root;
COMMENT ON TYPE kinds."Rating" IS 'Who may watch';
CREATE DOMAIN public.cost AS numeric(5,2);
ALTER DOMAIN public.cost OWNER TO root;
CREATE DOMAIN public.year AS integer NOT NULL DEFAULT 2000
	CONSTRAINT modern CHECK (((VALUE >= 1901) AND (VALUE <= 2155)));
ALTER DOMAIN public.year OWNER TO root;
COMMENT ON DOMAIN public.year IS 'A year of cinema';
COMMENT ON CONSTRAINT modern ON DOMAIN public.year IS 'Not too early';
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.studio (
    name character varying(10),
    founded public.year
);
ALTER TABLE public.studio OWNER TO root;
CREATE TYPE public.release AS (
	year public.year,
	ratings kinds."Rating"[],
	studio public.studio
);
ALTER TYPE public.release OWNER TO root;
COMMENT ON COLUMN public.release.year IS 'When';
CREATE DOMAIN public.debut AS public.release
	CONSTRAINT debut_check CHECK (((VALUE).ratings[1] < 'it''s R'::kinds."Rating"));
ALTER DOMAIN public.debut OWNER TO root;
CREATE TABLE public.film (
    id integer NOT NULL,
    rating kinds."Rating" DEFAULT 'G'::kinds."Rating",
    made public.year,
    first public.debut DEFAULT ROW((1999)::public.year, '{G}'::kinds."Rating"[], NULL::public.studio),
    price public.cost,
    shown daterange,
    seats int4multirange,
    CONSTRAINT film_rating_check CHECK ((rating = ANY (ARRAY['G'::kinds."Rating", 'PG'::kinds."Rating", 'PG-13'::kinds."Rating"])))
);
ALTER TABLE public.film OWNER TO root;
CREATE VIEW public.mild AS
 SELECT film.id,
    (film.first).year AS year,
    (1)::public.cost AS fee
   FROM public.film
  WHERE (film.rating <= 'PG'::kinds."Rating");
ALTER TABLE public.mild OWNER TO root;
COPY public.film (id, rating, made, first, price, shown, seats) FROM stdin;
1	PG	1950	(1951,"{PG,G}","(""A """"B"""""",1920)")	-1.00	[2020-01-01,)	{[1,4),[7,8)}
\.
COPY public.studio (name, founded) FROM stdin;
\.
ALTER TABLE ONLY public.film
    ADD CONSTRAINT film_pkey PRIMARY KEY (id);
ALTER DOMAIN public.cost
    ADD CONSTRAINT paid CHECK ((VALUE > (0)::numeric)) NOT VALID;
CREATE INDEX by_year ON public.film USING btree (((first).year)) WHERE (rating <> 'G'::kinds."Rating");
