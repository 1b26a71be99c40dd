"""asyncpg with its pool: a program as its users write it."""

import asyncio
import datetime as dt
import json
import os
import pathlib
import random
import ssl
import sys
import uuid
from decimal import Decimal

import asyncpg

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent))
import features
from steps import end, equal, restart_the_node, step, version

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


async def prepare_connection(connection):
    await connection.set_type_codec("jsonb", encoder=json.dumps, decoder=json.loads, schema="pg_catalog")


async def retrying(pool, work):
    """Runs work(connection, attempt) in a serializable transaction until it was not disturbed; answers how many it took."""
    for attempt in range(1, 20):
        try:
            async with pool.acquire() as connection, connection.transaction(isolation="serializable"):
                await work(connection, attempt)
            return attempt
        except (asyncpg.SerializationError, asyncpg.DeadlockDetectedError):
            await asyncio.sleep(random.uniform(0, 0.02) * attempt)
    raise RuntimeError("too many retries")


async def again(work, tries=20):
    """A pool finds out that its connections are dead by using them, so the first tries after a restart may fail."""
    for attempt in range(1, tries + 1):
        try:
            return await work()
        except (asyncpg.PostgresConnectionError, asyncpg.InterfaceError, asyncpg.OperatorInterventionError, OSError):
            if attempt == tries:
                raise
            await asyncio.sleep(0.1 * attempt)


async def main():
    version(asyncpg.__version__)
    tls = os.environ["PGSSLMODE"]
    if tls == "verify-full":
        tls = ssl.create_default_context(cafile=os.environ["PGSSLROOTCERT"])
    # The rest stands in libpq's variables, PGHOST and so on.
    pool = asyncpg.create_pool(ssl=tls, min_size=2, max_size=4, init=prepare_connection, timeout=20)

    with step("connect"):
        await pool
        async with pool.acquire() as connection:
            equal(await connection.fetchval("SELECT current_user"), os.environ["PGUSER"])
            assert connection.get_server_version() >= (15,), connection.get_server_version()

    with step("migrate"):
        schema = pathlib.Path(__file__).with_name("schema.sql").read_text()
        for _ in range(2):
            async with pool.acquire() as connection, connection.transaction():
                await connection.execute(schema)

    with step("write"):
        async with pool.acquire() as connection:
            north = await connection.fetchval(
                "INSERT INTO reefs (name, depth) VALUES ($1, $2) RETURNING id", "north", Decimal("12.5"))
            await connection.executemany(
                "INSERT INTO reefs (name, depth) VALUES ($1, $2)", [("south", Decimal(3)), ("empty", None)])
            equal(await connection.execute("UPDATE reefs SET visits = visits + $1 WHERE name = $2", 1, "north"), "UPDATE 1")
            await connection.execute(
                "INSERT INTO sightings (reef_id, species, seen) SELECT $1, s, t FROM unnest($2::text[], $3::timestamptz[]) AS x (s, t)",
                north, ["turtle"] * 10, [dt.datetime(2024, 1, day, tzinfo=dt.timezone.utc) for day in range(1, 11)])
            rows = await connection.fetchmany(
                "INSERT INTO sightings (reef_id, species) VALUES ($1, $2) RETURNING id", [(north, "moray"), (north, "parrotfish")])
            equal(len(rows), 2)

    with step("copy"):
        async with pool.acquire() as connection:
            # In PostgreSQL's binary format.
            await connection.copy_records_to_table(
                "sightings", columns=["reef_id", "species"], records=[(north, "seahorse")] * 3)
            equal(await connection.execute("DELETE FROM sightings WHERE species = 'seahorse'"), "DELETE 3")

    with step("read"):
        async with pool.acquire() as connection:
            reefs = await connection.fetch("SELECT * FROM reefs WHERE depth > $1 ORDER BY name", Decimal(2))
            equal([(reef["name"], reef["depth"]) for reef in reefs], [("north", Decimal("12.50")), ("south", Decimal("3.00"))])
            seen = await connection.fetch(
                "SELECT r.name, count(s.id) AS seen FROM reefs r LEFT JOIN sightings s ON s.reef_id = r.id AND s.species = ANY($1) "
                "GROUP BY r.name ORDER BY seen DESC, r.name", ["turtle", "moray"])
            equal([tuple(row) for row in seen], [("north", 11), ("empty", 0), ("south", 0)])
            statement = await connection.prepare("SELECT seen FROM sightings WHERE species LIKE $1 ORDER BY seen LIMIT $2 OFFSET $3")
            equal([type.name for type in statement.get_parameters()], ["text", "int8", "int8"])
            equal([row["seen"].day for row in await statement.fetch("turt%", 2, 3)], [4, 5])
            # A whole row, and an array of them: asyncpg asks the catalog what they are made of.
            row = await connection.fetchval("SELECT ROW(r.name, r.visits) FROM reefs r WHERE name = 'north'")
            equal(tuple(row), ("north", 1))

    with step("cursor"):
        # A portal that is fetched from in pieces, within a transaction.
        async with pool.acquire() as connection, connection.transaction(isolation="serializable", readonly=True, deferrable=True):
            equal([row["id"] async for row in connection.cursor("SELECT id FROM sightings ORDER BY id", prefetch=5)],
                  sorted([row["id"] for row in await connection.fetch("SELECT id FROM sightings")]))

    with step("rollback"):
        async with pool.acquire() as connection:
            transaction = connection.transaction()
            await transaction.start()
            await connection.execute("DELETE FROM reefs")
            await transaction.rollback()
            async with connection.transaction():
                try:
                    async with connection.transaction():  # a savepoint
                        await connection.execute("INSERT INTO reefs (name) VALUES ('north')")
                except asyncpg.UniqueViolationError as error:
                    equal((error.table_name, error.constraint_name), ("reefs", "reefs_name_key"))
                await connection.execute("UPDATE reefs SET visits = 7 WHERE name = 'south'")
            equal(tuple(await connection.fetchrow("SELECT sum(visits), count(*) FROM reefs")), (8, 3))
            for statement, wanted in [
                ("INSERT INTO sightings (reef_id, species) VALUES (-1, 'ghost')", asyncpg.ForeignKeyViolationError),
                ("INSERT INTO reefs (name, depth) VALUES ('hill', -1)", asyncpg.CheckViolationError),
                ("INSERT INTO reefs (depth) VALUES (1)", asyncpg.NotNullViolationError),
                ("SELECT nothing FROM reefs", asyncpg.UndefinedColumnError),
            ]:
                try:
                    await connection.execute(statement)
                    raise AssertionError(f"{statement} passed")
                except wanted:
                    pass

    with step("types"):
        async with pool.acquire() as connection:
            marks = ", ".join(f"${number}" for number in range(1, len(SAMPLE) + 1))
            insert = f"INSERT INTO samples ({', '.join(SAMPLE)}) VALUES ({marks})"
            for sample in (SAMPLE, NOTHING):
                await connection.execute(insert, *sample.values())
                equal(dict(await connection.fetchrow("SELECT * FROM samples WHERE id = $1", sample["id"])), sample)
            found = await connection.fetch(
                "SELECT id FROM samples WHERE document @> $1 AND document->'ü'->>'b' = $2 AND $3 = ANY(tags) AND code = $4",
                {"a": [1]}, "c", "plain", SAMPLE["code"])
            equal([row["id"] for row in found], [1])

    with step("reflect"):
        async with pool.acquire() as connection:
            columns = await connection.fetch(
                "SELECT column_name, data_type, is_nullable FROM information_schema.columns "
                "WHERE table_schema = 'public' AND table_name = 'sightings' ORDER BY ordinal_position")
            equal([tuple(column) for column in columns],
                  [("id", "bigint", "NO"), ("reef_id", "bigint", "NO"), ("species", "character varying", "NO"),
                   ("seen", "timestamp with time zone", "NO")])
            statement = await connection.prepare("SELECT * FROM samples")
            equal([(column.name, column.type.name) for column in statement.get_attributes()][-3:],
                  [("counts", "int4[]"), ("tags", "text[]"), ("raw", "bytea")])
            # A type that is not built in makes asyncpg read the catalog.
            await connection.fetch("SELECT conrelid::regclass, conkey FROM pg_constraint WHERE conname = $1", "reefs_pkey")
            names = await connection.fetchval("SELECT array_agg(relname ORDER BY relname) FROM pg_class WHERE relname LIKE 'reefs%'")
            assert "reefs_pkey" in names, names

    with step("conflict"):
        async def visit(connection, attempt):
            visits = await connection.fetchval("SELECT visits FROM reefs WHERE name = 'north'")
            if attempt == 1:
                async with pool.acquire() as other:
                    await other.execute("UPDATE reefs SET visits = visits + 10 WHERE name = 'north'")
            await connection.execute("UPDATE reefs SET visits = $1 WHERE name = 'north'", visits + 1)

        equal(await retrying(pool, visit), 2)
        equal(await pool.fetchval("SELECT visits FROM reefs WHERE name = 'north'"), 12)
        # Many at once, each counting: none may be lost.
        async def count(connection, _):
            visits = await connection.fetchval("SELECT visits FROM reefs WHERE name = 'south'")
            await connection.execute("UPDATE reefs SET visits = $1 WHERE name = 'south'", visits + 1)

        await asyncio.gather(*(retrying(pool, count) for _ in range(8)))
        equal(await pool.fetchval("SELECT visits FROM reefs WHERE name = 'south'"), 15)

    await features.run()

    with step("restart"):
        restart_the_node()
        equal(await again(lambda: pool.fetchval("SELECT count(*) FROM sightings")), 12)
        await again(lambda: pool.execute("INSERT INTO reefs (name) VALUES ('new') ON CONFLICT DO NOTHING"))
        row = await pool.fetchrow("SELECT label, raw FROM samples WHERE id = 1")
        equal(tuple(row), (SAMPLE["label"], SAMPLE["raw"]))

    await pool.close()


asyncio.run(main())
end()
