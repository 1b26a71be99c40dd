"""psycopg 3 with its pool: a program as its users write it."""

import datetime as dt
import pathlib
import os
import random
import sys
import time
import uuid
from decimal import Decimal

import psycopg
from psycopg import errors, sql
from psycopg.rows import class_row, dict_row
from psycopg.types import TypeInfo
from psycopg.types.json import Jsonb
from psycopg_pool import ConnectionPool

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent))
import features
from steps import end, equal, restart_the_node, step, version

# Where it connects and how stands in libpq's variables: PGHOST, PGSSLMODE and so on. Behind a pooler that gives each
# transaction another connection there can be no prepared statements.
settings = {"autocommit": False}
if os.environ.get("POOLER") == "transaction":
    settings["prepare_threshold"] = None

SAMPLE = {
    "id": 1,
    "small": -32768,
    "large": 2**63 - 1,
    "price": Decimal("12345678901234567890.123456789"),
    "ratio": 0.1,
    "label": "Ärger, 'quotes', \"more\", \\ and\nlines 🐠",
    "valid": True,
    "taken": dt.datetime(2024, 2, 29, 23, 59, 59, 123456, tzinfo=dt.timezone.utc),
    "local": dt.datetime(1999, 12, 31, 1, 2, 3),
    "day": dt.date(1582, 10, 15),
    "at_time": dt.time(13, 14, 15, 16),
    "span": dt.timedelta(days=3, seconds=4, microseconds=5),
    "code": uuid.UUID("01234567-89ab-cdef-0123-456789abcdef"),
    "document": {"a": [1, 2.5, None, True], "ü": {"b": "c"}},
    "counts": [1, None, -3],
    "tags": ["plain", 'with "quotes"', "and, commas", "NULL", ""],
    "raw": bytes(range(256)),
}
NOTHING = {name: None for name in SAMPLE} | {"id": 2}


class Reef:
    def __init__(self, id, name, depth, visits):
        self.id, self.name, self.depth, self.visits = id, name, depth, visits


def retrying(pool, work):
    """Runs work(connection, attempt) in a serializable transaction until it was not disturbed; answers how many it took."""
    for attempt in range(1, 20):
        try:
            with pool.connection() as connection:
                connection.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
                try:
                    with connection.transaction():
                        work(connection, attempt)
                    return attempt
                finally:
                    connection.isolation_level = None
        except (errors.SerializationFailure, errors.DeadlockDetected):
            time.sleep(random.uniform(0, 0.02) * attempt)
    raise RuntimeError("too many retries")


version(f"{psycopg.__version__}, libpq {psycopg.pq.version()}")
pool = ConnectionPool(min_size=2, max_size=4, kwargs=settings, check=ConnectionPool.check_connection, open=False)

with step("connect"):
    pool.open(wait=True, timeout=20)
    with pool.connection() as connection:
        if os.environ.get("PGSSLMODE") == "verify-full":
            assert connection.pgconn.ssl_in_use, "no TLS"
        equal(connection.execute("SELECT current_user, current_database()").fetchone(),
              (connection.info.user, connection.info.dbname))

with step("migrate"):
    schema = pathlib.Path(__file__).with_name("schema.sql").read_text()
    for _ in range(2):
        with pool.connection() as connection:
            connection.execute(schema)

with step("write"):
    with pool.connection() as connection:
        north = connection.execute(
            "INSERT INTO reefs (name, depth) VALUES (%s, %s) RETURNING id", ("north", Decimal("12.5"))).fetchone()[0]
        with connection.cursor() as cursor:
            cursor.executemany("INSERT INTO reefs (name, depth) VALUES (%s, %s)", [("south", 3), ("empty", None)])
            equal(cursor.rowcount, 2)
            cursor.executemany(
                "INSERT INTO sightings (reef_id, species) VALUES (%s, %s) RETURNING id",
                [(north, "parrotfish"), (north, "moray")], returning=True)
        with connection.cursor() as cursor:
            with cursor.copy("COPY sightings (reef_id, species, seen) FROM STDIN") as copy:
                for day in range(1, 11):
                    copy.write_row((north, "turtle", dt.datetime(2024, 1, day, tzinfo=dt.timezone.utc)))
        with connection.pipeline():
            connection.execute("UPDATE reefs SET visits = visits + %s WHERE name = %s", (1, "north"))
            connection.execute(
                "INSERT INTO reefs (name, depth) VALUES (%(name)s, %(depth)s) "
                "ON CONFLICT (name) DO UPDATE SET depth = EXCLUDED.depth", {"name": "south", "depth": 4})

with step("read"):
    with pool.connection() as connection:
        with connection.cursor(row_factory=class_row(Reef)) as cursor:
            reefs = cursor.execute("SELECT * FROM reefs WHERE depth > %s ORDER BY name", (3,)).fetchall()
            equal([(reef.name, reef.depth, reef.visits) for reef in reefs],
                  [("north", Decimal("12.50"), 1), ("south", Decimal("4.00"), 0)])
        with connection.cursor(row_factory=dict_row) as cursor:
            cursor.execute(
                "SELECT r.name, count(s.id) AS seen FROM reefs r LEFT JOIN sightings s ON s.reef_id = r.id "
                "AND s.species = ANY(%s) GROUP BY r.name ORDER BY seen DESC, r.name", (["turtle", "moray"],))
            equal(cursor.fetchall(), [{"name": "north", "seen": 11}, {"name": "empty", "seen": 0}, {"name": "south", "seen": 0}])
        query = sql.SQL("SELECT {} FROM {} WHERE species LIKE %s ORDER BY seen LIMIT %s OFFSET %s").format(
            sql.Identifier("seen"), sql.Identifier("public", "sightings"))
        found = connection.execute(query, ("turt%", 2, 3), binary=True).fetchall()
        equal([seen.day for seen, in found], [4, 5])
        with connection.cursor() as cursor:
            equal(sum(1 for _ in cursor.stream("SELECT id FROM sightings")), 12)
            with cursor.copy("COPY (SELECT name FROM reefs ORDER BY name) TO STDOUT") as copy:
                equal(list(copy.rows()), [("empty",), ("north",), ("south",)])

with step("cursor"):
    with pool.connection() as connection:
        with connection.cursor(name="every") as cursor:
            cursor.execute("SELECT id FROM sightings ORDER BY id")
            equal(len(cursor.fetchmany(5)), 5)
            equal(len(cursor.fetchall()), 7)

with step("rollback"):
    with pool.connection() as connection:
        with connection.transaction():
            connection.execute("DELETE FROM reefs")
            raise psycopg.Rollback()
        with connection.transaction():
            try:
                with connection.transaction():  # a savepoint
                    connection.execute("INSERT INTO reefs (name) VALUES ('north')")
            except errors.UniqueViolation as error:
                equal((error.diag.table_name, error.diag.constraint_name), ("reefs", "reefs_name_key"))
            connection.execute("UPDATE reefs SET visits = 7 WHERE name = 'south'")
        equal(connection.execute("SELECT sum(visits), count(*) FROM reefs").fetchone(), (8, 3))
        for statement, wanted in [
            ("INSERT INTO sightings (reef_id, species) VALUES (-1, 'ghost')", errors.ForeignKeyViolation),
            ("INSERT INTO reefs (name, depth) VALUES ('hill', -1)", errors.CheckViolation),
            ("INSERT INTO reefs (depth) VALUES (1)", errors.NotNullViolation),
            ("SELECT nothing FROM reefs", errors.UndefinedColumn),
        ]:
            try:
                with connection.transaction():
                    connection.execute(statement)
                raise AssertionError(f"{statement} passed")
            except wanted:
                pass

with step("types"):
    with pool.connection() as connection:
        names = sql.SQL(", ").join(map(sql.Identifier, SAMPLE))
        for binary in (False, True):
            connection.execute("DELETE FROM samples")
            marks = sql.SQL(", ").join(sql.SQL("%b" if binary else "%s") for _ in SAMPLE)
            for sample in (SAMPLE, NOTHING):
                values = [Jsonb(value) if name == "document" and value else value for name, value in sample.items()]
                connection.execute(sql.SQL("INSERT INTO samples ({}) VALUES ({})").format(names, marks), values)
            for binary_result in (False, True):
                with connection.cursor(row_factory=dict_row, binary=binary_result) as cursor:
                    for sample in (SAMPLE, NOTHING):
                        equal(cursor.execute("SELECT * FROM samples WHERE id = %s", (sample["id"],)).fetchone(), sample)
        found = connection.execute(
            "SELECT id FROM samples WHERE document @> %s AND document->'ü'->>'b' = %s AND %s = ANY(tags) AND code = %s",
            (Jsonb({"a": [1]}), "c", "plain", SAMPLE["code"])).fetchall()
        equal(found, [(1,)])

with step("reflect"):
    with pool.connection() as connection:
        columns = connection.execute(
            "SELECT column_name, data_type, is_nullable FROM information_schema.columns "
            "WHERE table_schema = 'public' AND table_name = 'sightings' ORDER BY ordinal_position").fetchall()
        equal(columns, [("id", "bigint", "NO"), ("reef_id", "bigint", "NO"), ("species", "character varying", "NO"),
                        ("seen", "timestamp with time zone", "NO")])
        described = connection.execute("SELECT * FROM samples").description
        equal([(column.name, column.type_display) for column in described[:3]],
              [("id", "int4"), ("small", "int2"), ("large", "int8")])
        info = TypeInfo.fetch(connection, "uuid")
        equal((info.oid, info.array_oid), (2950, 2951))
        keys = connection.execute(
            "SELECT c.conname, c.contype, pg_get_constraintdef(c.oid) FROM pg_constraint c "
            "WHERE c.conrelid = 'public.sightings'::regclass ORDER BY c.conname").fetchall()
        assert ("sightings_reef_id_fkey", "f", "FOREIGN KEY (reef_id) REFERENCES reefs(id) ON DELETE CASCADE") in keys, keys

with step("conflict"):
    def visit(connection, attempt):
        visits = connection.execute("SELECT visits FROM reefs WHERE name = 'north'").fetchone()[0]
        if attempt == 1:
            with pool.connection() as other:
                other.execute("UPDATE reefs SET visits = visits + 10 WHERE name = 'north'")
        connection.execute("UPDATE reefs SET visits = %s WHERE name = 'north'", (visits + 1,))

    equal(retrying(pool, visit), 2)
    with pool.connection() as connection:
        equal(connection.execute("SELECT visits FROM reefs WHERE name = 'north'").fetchone()[0], 12)

if not os.environ.get("POOLER"):
    features.run()

with step("restart"):
    restart_the_node()
    with pool.connection(timeout=20) as connection:
        equal(connection.execute("SELECT count(*) FROM sightings").fetchone()[0], 12)
        connection.execute("INSERT INTO reefs (name) VALUES ('new')")
    with pool.connection() as connection:
        equal(connection.execute("SELECT label, raw FROM samples WHERE id = 1").fetchone(), (SAMPLE["label"], SAMPLE["raw"]))

pool.close()
end()
