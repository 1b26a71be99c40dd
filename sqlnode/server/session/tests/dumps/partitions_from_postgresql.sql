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
SET default_tablespace = '';
CREATE TABLE public.customer (
    id integer NOT NULL,
    grace interval day to second(0)
)
PARTITION BY HASH (id);
SET default_table_access_method = heap;
CREATE TABLE public.customer_0 (
    id integer NOT NULL,
    grace interval day to second(0)
);
CREATE TABLE public.customer_1 (
    id integer NOT NULL,
    grace interval day to second(0)
);
CREATE TABLE public.payment (
    id integer NOT NULL,
    customer integer,
    day date NOT NULL,
    kind text NOT NULL,
    amount integer,
    CONSTRAINT payment_amount_check CHECK ((amount > 0))
)
PARTITION BY RANGE (day);
CREATE SEQUENCE public.payment_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.payment_id_seq OWNED BY public.payment.id;
CREATE TABLE public.payment_new (
    id integer DEFAULT nextval('public.payment_id_seq'::regclass) NOT NULL,
    customer integer,
    day date NOT NULL,
    kind text NOT NULL,
    amount integer,
    CONSTRAINT payment_amount_check CHECK ((amount > 0))
)
PARTITION BY LIST (kind);
CREATE TABLE public.payment_card (
    id integer DEFAULT nextval('public.payment_id_seq'::regclass) NOT NULL,
    customer integer,
    day date NOT NULL,
    kind text NOT NULL,
    amount integer DEFAULT 5,
    CONSTRAINT payment_amount_check CHECK ((amount > 0))
);
CREATE TABLE public.payment_old (
    id integer DEFAULT nextval('public.payment_id_seq'::regclass) NOT NULL,
    customer integer,
    day date NOT NULL,
    kind text NOT NULL,
    amount integer,
    CONSTRAINT payment_amount_check CHECK ((amount > 0))
);
ALTER TABLE ONLY public.customer ATTACH PARTITION public.customer_0 FOR VALUES WITH (modulus 2, remainder 0);
ALTER TABLE ONLY public.customer ATTACH PARTITION public.customer_1 FOR VALUES WITH (modulus 2, remainder 1);
ALTER TABLE ONLY public.payment_new ATTACH PARTITION public.payment_card FOR VALUES IN ('card', 'it''s');
ALTER TABLE ONLY public.payment ATTACH PARTITION public.payment_new DEFAULT;
ALTER TABLE ONLY public.payment ATTACH PARTITION public.payment_old FOR VALUES FROM (MINVALUE) TO ('2026-01-01');
ALTER TABLE ONLY public.payment ALTER COLUMN id SET DEFAULT nextval('public.payment_id_seq'::regclass);
COPY public.customer_0 (id, grace) FROM stdin;
1	1 day 02:03:05
2	1 day 02:03:05
\.
COPY public.customer_1 (id, grace) FROM stdin;
3	1 day 02:03:05
4	1 day 02:03:05
5	1 day 02:03:05
6	1 day 02:03:05
7	1 day 02:03:05
8	1 day 02:03:05
\.
COPY public.payment_card (id, customer, day, kind, amount) FROM stdin;
2	3	2026-05-05	card	4
\.
COPY public.payment_old (id, customer, day, kind, amount) FROM stdin;
1	1	2025-05-05	cash	3
\.
SELECT pg_catalog.setval('public.payment_id_seq', 2, true);
ALTER TABLE ONLY public.customer
    ADD CONSTRAINT customer_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.customer_0
    ADD CONSTRAINT customer_0_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.customer_1
    ADD CONSTRAINT customer_1_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.payment
    ADD CONSTRAINT payment_pkey PRIMARY KEY (id, day, kind);
ALTER TABLE ONLY public.payment_new
    ADD CONSTRAINT payment_new_pkey PRIMARY KEY (id, day, kind);
ALTER TABLE ONLY public.payment_card
    ADD CONSTRAINT payment_card_pkey PRIMARY KEY (id, day, kind);
ALTER TABLE ONLY public.payment_old
    ADD CONSTRAINT payment_old_pkey PRIMARY KEY (id, day, kind);
CREATE INDEX payment_lower_idx ON ONLY public.payment USING btree (lower(kind));
CREATE INDEX payment_new_lower_idx ON ONLY public.payment_new USING btree (lower(kind));
CREATE INDEX payment_card_lower_idx ON public.payment_card USING btree (lower(kind));
CREATE INDEX payment_old_lower_idx ON public.payment_old USING btree (lower(kind));
ALTER INDEX public.customer_pkey ATTACH PARTITION public.customer_0_pkey;
ALTER INDEX public.customer_pkey ATTACH PARTITION public.customer_1_pkey;
ALTER INDEX public.payment_new_lower_idx ATTACH PARTITION public.payment_card_lower_idx;
ALTER INDEX public.payment_new_pkey ATTACH PARTITION public.payment_card_pkey;
ALTER INDEX public.payment_lower_idx ATTACH PARTITION public.payment_new_lower_idx;
ALTER INDEX public.payment_pkey ATTACH PARTITION public.payment_new_pkey;
ALTER INDEX public.payment_lower_idx ATTACH PARTITION public.payment_old_lower_idx;
ALTER INDEX public.payment_pkey ATTACH PARTITION public.payment_old_pkey;
ALTER TABLE public.payment
    ADD CONSTRAINT payment_customer_fkey FOREIGN KEY (customer) REFERENCES public.customer(id) MATCH FULL;
