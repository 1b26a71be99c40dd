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
CREATE TYPE public.period AS (
	id integer,
	vehicle integer,
	days int4range
);
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE UNLOGGED TABLE public.insured (
    policy text,
    id integer
)
WITH (fillfactor='70');
CREATE TABLE public.vehicle (
    id integer NOT NULL,
    wheels integer DEFAULT 4,
    CONSTRAINT vehicle_id_check CHECK ((id < 100)) NO INHERIT,
    CONSTRAINT vehicle_wheels_check CHECK ((wheels > 0))
);
CREATE TABLE public.bike (
    wheels integer DEFAULT 2,
    gears integer
)
INHERITS (public.vehicle, public.insured);
ALTER TABLE ONLY public.bike ALTER COLUMN policy SET NOT NULL;
ALTER TABLE ONLY public.bike REPLICA IDENTITY FULL;
CREATE TABLE public.rental OF public.period (
    id NOT NULL
);
CREATE SEQUENCE public.vehicle_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.vehicle_id_seq OWNED BY public.vehicle.id;
ALTER TABLE ONLY public.bike ALTER COLUMN id SET DEFAULT nextval('public.vehicle_id_seq'::regclass);
ALTER TABLE ONLY public.vehicle ALTER COLUMN id SET DEFAULT nextval('public.vehicle_id_seq'::regclass);
COPY public.bike (id, wheels, policy, gears) FROM stdin;
2	2	p	21
\.
COPY public.insured (policy, id) FROM stdin;
\.
COPY public.rental (id, vehicle, days) FROM stdin;
1	1	[1,3)
\.
COPY public.vehicle (id, wheels) FROM stdin;
1	4
\.
SELECT pg_catalog.setval('public.vehicle_id_seq', 2, true);
ALTER TABLE public.vehicle
    ADD CONSTRAINT few CHECK ((wheels < 20)) NOT VALID;
ALTER TABLE ONLY public.rental
    ADD CONSTRAINT rental_days_excl EXCLUDE USING gist (days WITH &&) WHERE ((vehicle = 1));
ALTER TABLE ONLY public.rental
    ADD CONSTRAINT rental_pkey PRIMARY KEY (id) DEFERRABLE;
ALTER TABLE ONLY public.vehicle
    ADD CONSTRAINT vehicle_pkey PRIMARY KEY (id);
ALTER TABLE public.vehicle CLUSTER ON vehicle_pkey;
CREATE INDEX bike_gears_idx ON public.bike USING brin (gears) WITH (pages_per_range='4');
ALTER TABLE ONLY public.rental
    ADD CONSTRAINT rental_vehicle_fkey FOREIGN KEY (vehicle) REFERENCES public.vehicle(id) ON DELETE SET NULL (vehicle);
