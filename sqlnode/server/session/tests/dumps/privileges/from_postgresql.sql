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
CREATE SCHEMA office;
ALTER SCHEMA office OWNER TO g_keeper;
CREATE TYPE office.state AS ENUM (
    'draft',
    'done'
);
ALTER TYPE office.state OWNER TO g_keeper;
CREATE FUNCTION office.total() RETURNS bigint
    LANGUAGE sql SECURITY DEFINER
    AS $$SELECT count(*) FROM office.papers$$;
ALTER FUNCTION office.total() OWNER TO g_keeper;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE office.papers (
    number integer NOT NULL,
    state office.state,
    body text
);
ALTER TABLE office.papers OWNER TO g_keeper;
CREATE VIEW office.bodies WITH (security_barrier='true', security_invoker='true') AS
 SELECT papers.body
   FROM office.papers;
ALTER TABLE office.bodies OWNER TO g_keeper;
CREATE SEQUENCE office.papers_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE office.papers_id_seq OWNER TO g_keeper;
ALTER SEQUENCE office.papers_id_seq OWNED BY office.papers.number;
CREATE TABLE office.readers (
    who text,
    paper integer
);
ALTER TABLE ONLY office.readers FORCE ROW LEVEL SECURITY;
ALTER TABLE office.readers OWNER TO g_keeper;
ALTER TABLE ONLY office.papers ALTER COLUMN number SET DEFAULT nextval('office.papers_id_seq'::regclass);
COPY office.papers (number, state, body) FROM stdin;
1	done	one
2	draft	two
3	done	three
\.
COPY office.readers (who, paper) FROM stdin;
g_clerk	1
g_clerk	2
\.
SELECT pg_catalog.setval('office.papers_id_seq', 3, true);
ALTER TABLE ONLY office.papers
    ADD CONSTRAINT papers_pkey PRIMARY KEY (number);
CREATE POLICY finished ON office.papers AS RESTRICTIVE USING ((state = 'done'::office.state));
CREATE POLICY listed ON office.papers FOR SELECT USING ((EXISTS ( SELECT
   FROM office.readers
  WHERE (readers.paper = papers.number))));
CREATE POLICY own ON office.readers TO g_clerk USING ((who = CURRENT_USER)) WITH CHECK ((paper > 0));
COMMENT ON POLICY own ON office.readers IS 'Each sees their own';
ALTER TABLE office.papers ENABLE ROW LEVEL SECURITY;
ALTER TABLE office.readers ENABLE ROW LEVEL SECURITY;
GRANT USAGE ON SCHEMA office TO g_clerk;
GRANT USAGE ON SCHEMA office TO "g staff";
REVOKE USAGE ON SCHEMA public FROM PUBLIC;
REVOKE ALL ON TYPE office.state FROM PUBLIC;
REVOKE ALL ON FUNCTION office.total() FROM PUBLIC;
GRANT ALL ON FUNCTION office.total() TO g_clerk;
GRANT SELECT ON TABLE office.papers TO g_clerk WITH GRANT OPTION;
GRANT SELECT ON TABLE office.bodies TO g_clerk WITH GRANT OPTION;
GRANT USAGE ON SEQUENCE office.papers_id_seq TO PUBLIC;
GRANT SELECT ON TABLE office.readers TO g_clerk WITH GRANT OPTION;
SET SESSION AUTHORIZATION g_clerk;
GRANT SELECT ON TABLE office.readers TO "g staff";
RESET SESSION AUTHORIZATION;
GRANT UPDATE(paper) ON TABLE office.readers TO "g staff";
ALTER DEFAULT PRIVILEGES FOR ROLE g_keeper IN SCHEMA office GRANT SELECT ON TABLES  TO "g staff";
