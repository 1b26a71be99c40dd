\dT
\dT+ kinds.*
\dD+
\d+ release
\d film
\dd modern
INSERT INTO film (id) VALUES (2) RETURNING *
INSERT INTO film (id, price) VALUES (3, 0)
\copy film (id, made) FROM PROGRAM 'echo 3,1900' CSV
\copy film (id, made) FROM PROGRAM 'echo 3,' CSV
\copy film (id, rating) FROM PROGRAM 'echo 3,PG' CSV WHERE rating > 'G'
SELECT * FROM film JOIN mild USING (id) ORDER BY id
PREPARE rated (kinds."Rating", year[]) AS SELECT $1, $2; ALTER TYPE kinds."Rating" ADD VALUE 'X'
EXECUTE rated ('X', '{2000}')
EXECUTE rated ('X', '{1}')
PREPARE unknown (missing) AS SELECT $1
