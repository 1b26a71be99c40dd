CREATE TABLE vehicle (id serial PRIMARY KEY, wheels int DEFAULT 4 CHECK (wheels > 0), CHECK (id < 100) NO INHERIT);
CREATE UNLOGGED TABLE insured (policy text, id int) WITH (fillfactor = 70);
CREATE TABLE bike (wheels int DEFAULT 2, gears int) INHERITS (vehicle, insured);
ALTER TABLE bike ALTER policy SET NOT NULL, REPLICA IDENTITY FULL;
ALTER TABLE vehicle ADD CONSTRAINT few CHECK (wheels < 20) NOT VALID, CLUSTER ON vehicle_pkey;
CREATE INDEX ON bike USING brin (gears) WITH (pages_per_range = 4);
INSERT INTO vehicle DEFAULT VALUES;
INSERT INTO bike (policy, gears) VALUES ('p', 21);

CREATE TYPE period AS (id int, vehicle int, days int4range);
CREATE TABLE rental OF period (
    id PRIMARY KEY DEFERRABLE,
    vehicle REFERENCES vehicle ON DELETE SET NULL (vehicle),
    EXCLUDE USING gist (days WITH &&) WHERE (vehicle = 1)
);
INSERT INTO rental VALUES (1, 1, '[1,3)');
