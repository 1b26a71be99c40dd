-- The output of pg_dump 15 for shop.sql in PostgreSQL, without its comments and blank lines.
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
CREATE SCHEMA sales;
ALTER SCHEMA sales OWNER TO postgres;
COMMENT ON SCHEMA sales IS 'What was sold';
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE sales.inventory (
    item text,
    quantity integer,
    amount integer DEFAULT '-1'::integer,
    unit text
);
ALTER TABLE sales.inventory OWNER TO postgres;
CREATE VIEW public.all_stock AS
 SELECT inventory.item,
    inventory.quantity AS amount
   FROM sales.inventory;
ALTER TABLE public.all_stock OWNER TO postgres;
CREATE TABLE public.customer (
    id integer NOT NULL,
    name character varying(40) NOT NULL,
    email text,
    kind character varying(10) DEFAULT 'private'::character varying,
    tags text[] DEFAULT '{}'::text[],
    "Mixed Case" jsonb,
    since timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT customer_kind_check CHECK (((kind)::text = ANY ((ARRAY['private'::character varying, 'firm'::character varying])::text[])))
);
ALTER TABLE public.customer OWNER TO postgres;
COMMENT ON TABLE public.customer IS 'Who buys';
COMMENT ON COLUMN public.customer.email IS 'It''s optional';
CREATE TABLE sales.orders (
    id bigint NOT NULL,
    customer integer NOT NULL,
    previous bigint,
    total numeric(10,2),
    weight double precision,
    note bytea,
    CONSTRAINT not_negative CHECK ((total >= (0)::numeric))
);
ALTER TABLE sales.orders OWNER TO postgres;
COMMENT ON CONSTRAINT not_negative ON sales.orders IS 'No refunds';
CREATE VIEW sales.totals AS
 SELECT c.name,
    sum(o.total) AS total
   FROM (public.customer c
     JOIN sales.orders o ON ((o.customer = c.id)))
  GROUP BY c.name;
ALTER TABLE sales.totals OWNER TO postgres;
CREATE VIEW public.best AS
 SELECT totals.name
   FROM sales.totals
  WHERE (totals.total > (100)::numeric);
ALTER TABLE public.best OWNER TO postgres;
COMMENT ON VIEW public.best IS 'Good customers';
CREATE SEQUENCE public.customer_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE public.customer_id_seq OWNER TO postgres;
ALTER SEQUENCE public.customer_id_seq OWNED BY public.customer.id;
CREATE VIEW public.doubled AS
 WITH stock AS (
         SELECT s.item,
            s.amount
           FROM (sales.inventory s(item, amount, amount_1, unit)
             JOIN sales.inventory t(item, amount, amount_1, unit) USING (item, amount))
        )
 SELECT stock.item AS thing,
    stock.amount
   FROM stock;
ALTER TABLE public.doubled OWNER TO postgres;
CREATE VIEW public.firms AS
 SELECT customer.id,
    customer.name,
    customer.email,
    customer.kind,
    customer.tags,
    customer."Mixed Case",
    customer.since
   FROM public.customer
  WHERE ((customer.kind)::text = 'firm'::text)
  WITH LOCAL CHECK OPTION;
ALTER TABLE public.firms OWNER TO postgres;
CREATE VIEW public.in_stock AS
 SELECT inventory.item
   FROM sales.inventory
  WHERE (inventory.quantity > 0);
ALTER TABLE public.in_stock OWNER TO postgres;
CREATE TABLE public.label (
    id integer,
    word text,
    size integer GENERATED ALWAYS AS (length(word)) STORED,
    address inet
);
ALTER TABLE public.label OWNER TO postgres;
CREATE MATERIALIZED VIEW public.later AS
 SELECT 1 AS one
  WITH NO DATA;
ALTER TABLE public.later OWNER TO postgres;
CREATE VIEW public.named AS
 SELECT customer.name AS who,
    lower(customer.email) AS mail
   FROM public.customer;
ALTER TABLE public.named OWNER TO postgres;
CREATE SEQUENCE public.unused
    START WITH 7
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE public.unused OWNER TO postgres;
CREATE VIEW public.next_ticket AS
 SELECT nextval('public.unused'::regclass) AS nextval;
ALTER TABLE public.next_ticket OWNER TO postgres;
CREATE MATERIALIZED VIEW public.ranking AS
 SELECT totals.name,
    totals.total
   FROM sales.totals
  WITH NO DATA;
ALTER TABLE public.ranking OWNER TO postgres;
CREATE SEQUENCE public.restarted
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE public.restarted OWNER TO postgres;
CREATE VIEW public.spending AS
SELECT
    NULL::integer AS id,
    NULL::character varying(40) AS name,
    NULL::bigint AS orders;
ALTER TABLE public.spending OWNER TO postgres;
CREATE SEQUENCE public.ticket
    AS integer
    START WITH 10
    INCREMENT BY -2
    MINVALUE -50
    MAXVALUE 10
    CACHE 3
    CYCLE;
ALTER TABLE public.ticket OWNER TO postgres;
CREATE TABLE public.visit (
    number smallint NOT NULL,
    day date,
    stay interval,
    token uuid
);
ALTER TABLE public.visit OWNER TO postgres;
ALTER TABLE public.visit ALTER COLUMN number ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.visit_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
ALTER TABLE sales.orders ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME sales.orders_id_seq
    START WITH 100
    INCREMENT BY 5
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
ALTER TABLE ONLY public.customer ALTER COLUMN id SET DEFAULT nextval('public.customer_id_seq'::regclass);
COPY public.customer (id, name, email, kind, tags, "Mixed Case", since) FROM stdin;
1	Ann	ann@example.org	private	{a,"b c"}	{"k": [1, null]}	2020-01-02 03:04:05+00
2	Tab\tand \\ and\nline	\N	private	\N	\N	1999-12-31 23:59:59.5+00
\.
COPY public.label (id, word, address) FROM stdin;
1	Blue	10.0.0.1/8
\.
COPY public.visit (number, day, stay, token) FROM stdin;
1	2024-02-29	1 day 02:00:00	a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11
\.
COPY sales.inventory (item, quantity, amount, unit) FROM stdin;
nail	3	-1	\N
screw	0	-1	\N
\.
COPY sales.orders (id, customer, previous, total, weight, note) FROM stdin;
100	1	105	250.00	0.1	\\x00ff
105	2	\N	3.50	NaN	\N
\.
SELECT pg_catalog.setval('public.customer_id_seq', 2, true);
SELECT pg_catalog.setval('public.restarted', 40, false);
SELECT pg_catalog.setval('public.ticket', 6, true);
SELECT pg_catalog.setval('public.unused', 7, false);
SELECT pg_catalog.setval('public.visit_number_seq', 1, true);
SELECT pg_catalog.setval('sales.orders_id_seq', 105, true);
ALTER TABLE ONLY public.customer
    ADD CONSTRAINT customer_email_key UNIQUE (email);
ALTER TABLE ONLY public.customer
    ADD CONSTRAINT customer_pkey PRIMARY KEY (id);
ALTER TABLE ONLY sales.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (id);
ALTER TABLE sales.orders
    ADD CONSTRAINT small CHECK ((total < (100)::numeric)) NOT VALID;
CREATE UNIQUE INDEX label_lower_expr_idx ON public.label USING btree (lower(word), ((id + 1)) DESC);
CREATE UNIQUE INDEX ranking_name ON public.ranking USING btree (name);
CREATE UNIQUE INDEX inventory_item_unit_idx ON sales.inventory USING btree (item, unit) NULLS NOT DISTINCT;
CREATE INDEX large_orders ON sales.orders USING btree (customer, total DESC) INCLUDE (weight) WHERE (total > (100)::numeric);
COMMENT ON INDEX sales.large_orders IS 'For reports';
CREATE OR REPLACE VIEW public.spending AS
 SELECT c.id,
    c.name,
    count(o.id) AS orders
   FROM (public.customer c
     LEFT JOIN sales.orders o ON ((o.customer = c.id)))
  GROUP BY c.id;
ALTER TABLE ONLY sales.orders
    ADD CONSTRAINT orders_customer_fkey FOREIGN KEY (customer) REFERENCES public.customer(id) ON DELETE CASCADE;
ALTER TABLE ONLY sales.orders
    ADD CONSTRAINT orders_previous_fkey FOREIGN KEY (previous) REFERENCES sales.orders(id) DEFERRABLE INITIALLY DEFERRED;
REFRESH MATERIALIZED VIEW public.ranking;
