-- Types whose names sort in the opposite order of their dependencies, and objects that use them.
CREATE SCHEMA kinds;
CREATE TYPE kinds."Rating" AS ENUM ('G', 'PG-13', 'it''s R');
ALTER TYPE kinds."Rating" ADD VALUE 'PG' AFTER 'G';
CREATE DOMAIN year AS integer DEFAULT 2000 NOT NULL CONSTRAINT modern CHECK (VALUE >= 1901 AND VALUE <= 2155);
CREATE TABLE studio (name varchar(10), founded year);
CREATE TYPE release AS (gone int, year year, ratings kinds."Rating"[], studio studio);
ALTER TYPE release DROP ATTRIBUTE gone;
CREATE DOMAIN debut AS release CHECK ((VALUE).ratings[1] < 'it''s R');
CREATE DOMAIN amount AS numeric(5, 2);
CREATE TABLE film (
    id int PRIMARY KEY,
    rating kinds."Rating" DEFAULT 'G' CHECK (rating IN ('G', 'PG', 'PG-13')),
    made year,
    first debut DEFAULT ROW(1999, '{G}', NULL),
    price amount,
    shown daterange,
    seats int4multirange
);
CREATE INDEX by_year ON film (((first).year)) WHERE rating <> 'G';
CREATE VIEW mild AS SELECT id, (first).year, CAST(1 AS amount) AS fee FROM film WHERE rating <= 'PG'::kinds."Rating";
ALTER DOMAIN amount RENAME TO cost;
INSERT INTO film VALUES (1, 'PG', 1950, ROW(1951, '{PG,G}', ROW('A "B"', 1920)), -1, '[2020-01-01,)', '{[1,3],[7,8)}');
ALTER DOMAIN cost ADD CONSTRAINT paid CHECK (VALUE > 0) NOT VALID;
COMMENT ON TYPE kinds."Rating" IS 'Who may watch';
COMMENT ON DOMAIN year IS 'A year of cinema';
COMMENT ON COLUMN release.year IS 'When';
COMMENT ON CONSTRAINT modern ON DOMAIN year IS 'Not too early';
