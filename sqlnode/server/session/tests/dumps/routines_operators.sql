CREATE SCHEMA lib;
CREATE TYPE mood AS ENUM ('ok', 'sad');
CREATE FUNCTION alike(text, text) RETURNS bool IMMUTABLE RETURN lower($1) = lower($2);
CREATE FUNCTION is_ok(mood) RETURNS bool IMMUTABLE RETURN $1 = 'ok';
CREATE OPERATOR === (FUNCTION = alike, LEFTARG = text, RIGHTARG = text, COMMUTATOR = ===, HASHES);
CREATE OPERATOR lib.+ (FUNCTION = textcat, LEFTARG = text, RIGHTARG = text);
COMMENT ON OPERATOR === (text, text) IS 'Ignores case';
CREATE CAST (varchar AS mood) WITH INOUT AS IMPLICIT;
CREATE CAST (mood AS bool) WITH FUNCTION is_ok(mood);
COMMENT ON CAST (mood AS bool) IS 'True if ok';
CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int, MSFUNC = int4pl, MINVFUNC = int4mi, MSTYPE = int, SSPACE = 8);

CREATE TABLE diary (day int, note text CHECK (NOT note === 'no'), mood mood) PARTITION BY LIST (day);
CREATE TABLE first_day PARTITION OF diary FOR VALUES IN (1);
CREATE TABLE other_days PARTITION OF diary DEFAULT;
CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note := upper(NEW.note); RETURN NEW; END';
CREATE TRIGGER shout BEFORE INSERT ON diary FOR EACH ROW EXECUTE FUNCTION shout();
ALTER TABLE first_day DISABLE TRIGGER shout;
CREATE POLICY agreed ON diary USING (note === 'yes');
CREATE VIEW summary AS
  SELECT total(day) OVER (ORDER BY day), note OPERATOR(lib.+) '!' AS note, mood::bool FROM diary WHERE note === 'yes';
