SET datestyle = 'SQL, DMY';
SET timezone = 'Asia/Tokyo';
CREATE SEQUENCE s;
CREATE SEQUENCE z_counter;
CREATE TYPE e AS ENUM ();
CREATE FUNCTION y(e) RETURNS int RETURN 1;
CREATE FUNCTION a() RETURNS text
    RETURN concat_ws('|', nextval('s'), timestamptz '01/02/2020', 'e[]'::regtype, 'y(e)'::regprocedure, '{z_counter}'::regclass[]);
CREATE VIEW b AS SELECT nextval('s'), timestamptz '01/02/'
    '2020', 'e[]'::regtype, 'y(e)'::regprocedure, '{z_counter}'::regclass[];
ALTER SEQUENCE s RENAME TO "it's";
ALTER TYPE e RENAME TO z;
