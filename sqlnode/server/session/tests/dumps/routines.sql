CREATE SCHEMA lib;
CREATE TYPE lib.size AS ENUM ('small', 'large');
CREATE FUNCTION lib.plus(a int, b int DEFAULT 1) RETURNS int IMMUTABLE STRICT PARALLEL SAFE RETURN (a + b);
CREATE TABLE stock (id int PRIMARY KEY, n int DEFAULT lib.plus(4) CHECK (lib.plus(n) > 0), label text);
CREATE INDEX stock_next ON stock (lib.plus(n, 2));
CREATE TABLE history (id serial, line text);
CREATE FUNCTION counted() RETURNS bigint STABLE BEGIN ATOMIC SELECT count(*) FROM stock; END;
CREATE FUNCTION above(low int) RETURNS SETOF stock LANGUAGE sql STABLE ROWS 5 AS 'SELECT * FROM stock WHERE n > low';
CREATE FUNCTION sizes(VARIADIC ns int[]) RETURNS TABLE (n int, size lib.size) LANGUAGE plpgsql
SECURITY DEFINER SET search_path = lib, public AS $$
BEGIN
  FOREACH n IN ARRAY ns LOOP
    size := CASE WHEN plus(n) > 5 THEN 'large' ELSE 'small' END;
    RETURN NEXT;
  END LOOP;
END $$;
CREATE AGGREGATE lib.total(int) (SFUNC = lib.plus, STYPE = int, INITCOND = '100');
CREATE PROCEDURE refill(amount int, INOUT total int DEFAULT NULL) LANGUAGE sql
AS 'UPDATE stock SET n = n + amount; SELECT lib.total(n) FROM stock';
CREATE VIEW large_stock AS SELECT id, n FROM above(3);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO history (line) VALUES (concat_ws(' ', TG_NAME, TG_ARGV[0], NEW));
  RETURN NEW;
END $$;
CREATE TRIGGER added BEFORE INSERT ON stock FOR EACH ROW EXECUTE FUNCTION note('it''s');
CREATE TRIGGER grown AFTER UPDATE OF n ON stock FOR EACH ROW WHEN (NEW.n > OLD.n) EXECUTE FUNCTION note();
CREATE TRIGGER removed AFTER DELETE ON stock REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note();
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON stock INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note();
CREATE TRIGGER instead INSTEAD OF INSERT ON large_stock FOR EACH ROW EXECUTE FUNCTION note();
ALTER TABLE stock DISABLE TRIGGER removed;
COMMENT ON FUNCTION lib.plus IS 'Adds';
COMMENT ON TRIGGER added ON stock IS 'Keeps history';
COPY stock (id, label) FROM STDIN;
1	rope
2	sail
\.
