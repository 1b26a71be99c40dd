"""asyncpg's features beyond a first program. Each function is a step, and runs in a schema of its own."""

import asyncio
import datetime as dt
import io
import ipaddress
from decimal import Decimal

import asyncpg
from asyncpg import BitString, Connection, Range

from steps import equal, step

VALUES = {
    "bit(3)": BitString("101"),
    "varbit": BitString("101010101"),
    "inet": ipaddress.ip_address("::1"),
    "cidr": ipaddress.ip_network("10.0.0.0/8"),
    "macaddr": "08:00:2b:01:02:03",
    "timetz": dt.time(1, 2, 3, tzinfo=dt.timezone(dt.timedelta(hours=-2))),
    "date": dt.date.max,
    '"char"': b"x",
    "json": '{"b":1,  "a":2}',
    "jsonpath": '$."a"',
    "tsvector": "'a':1 'b':2",
    "tsquery": "'a' & !'b'",
    "regclass": "pg_class",
    "numrange": Range(Decimal(1), Decimal("2.5")),
    "int4range": Range(empty=True),
    "mood": "glad",
    "positive": 3,
}


async def more_types(connection: Connection) -> None:
    await connection.execute("CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);"
                             "CREATE TYPE card AS (n positive, m mood[]); CREATE TABLE t (c card)")
    for name, value in VALUES.items():
        equal(tuple(await connection.fetchrow(f"SELECT $1::{name}, $2::{name}[]", value, [value, None])), (value, [value, None]))
    await connection.copy_records_to_table("t", records=[((1, ["glad"]),)])
    await connection.execute("INSERT INTO t SELECT * FROM unnest($1::t[])", [{"c": {"n": 2}}])
    equal([dict(row["t"]["c"]) for row in await connection.fetch("SELECT t FROM t ORDER BY 1")],
          [{"n": 1, "m": ["glad"]}, {"n": 2, "m": None}])
    equal(await connection.fetchval("SELECT ROW(1, 'a', ROW(true))"), (1, "a", (True,)))


async def codecs(connection: Connection) -> None:
    await connection.execute("CREATE TYPE pair AS (r float8, i float8)")
    await connection.set_type_codec("pair", schema="features", format="tuple",
                                    encoder=lambda number: (number.real, number.imag), decoder=lambda parts: complex(*parts))
    await connection.set_type_codec("interval", schema="pg_catalog", format="tuple", encoder=tuple, decoder=tuple)
    equal(tuple(await connection.fetchrow("SELECT $1::pair, $2::interval", 1 + 2j, (1, 2, 3))), (1 + 2j, (1, 2, 3)))


async def portals(connection: Connection) -> None:
    async with connection.transaction(isolation="serializable", readonly=True, deferrable=True):
        cursor = await connection.cursor("SELECT generate_series(1, $1)", 20)
        equal(await cursor.forward(10), 10)
        equal((await cursor.fetchrow())[0], 11)
        equal(await cursor.forward(100), 9)


async def statements(connection: Connection) -> None:
    await connection.execute("CREATE TABLE t (n int)")
    equal([row[0] for row in await connection.fetchmany("INSERT INTO t VALUES ($1) RETURNING n", [(1,), (2,)])], [1, 2])
    await connection.fetch("SELECT * FROM t")
    await connection.execute("ALTER TABLE t ADD m text")
    equal(len(await connection.fetchrow("SELECT * FROM t")), 2)
    await connection.execute("CREATE PROCEDURE twice(INOUT n int) LANGUAGE sql AS 'SELECT n * 2'")
    equal(await connection.fetchval("CALL twice($1)", 2), 4)
    statement = await connection.prepare("SELECT * FROM t WHERE n = $1")
    for analyze in (False, True):
        assert "Node Type" in (await statement.explain(1, analyze=analyze))[0]["Plan"]


async def copy_options(connection: Connection) -> None:
    await connection.execute("CREATE TABLE t (n int, v text)")
    await connection.copy_to_table("t", source=io.BytesIO(b"n;v\n1;\xe9\n2;\n3;x\n"), format="csv", header=True, delimiter=";",
                                   encoding="latin1", force_not_null=["v"], freeze=False, where="n < 3")
    output = io.BytesIO()
    await connection.copy_from_query("SELECT * FROM t WHERE n > $1 ORDER BY n", 0, output=output, format="csv", force_quote=True)
    equal(output.getvalue().decode(), '"1","é"\n"2",""\n')


async def listeners(connection: Connection) -> None:
    heard = asyncio.Queue()
    await connection.add_listener("News", lambda *event: heard.put_nowait(event[1:]))
    await connection.execute("NOTIFY \"News\", 'x'")
    equal(await asyncio.wait_for(heard.get(), 10), (connection.get_server_pid(), "News", "x"))
    try:
        await connection.execute("SELECT pg_sleep(20)", timeout=0.5)
    except TimeoutError:
        await connection.reset(timeout=10)
    equal(await connection.fetch("SELECT pg_listening_channels()"), [])


async def run() -> None:
    for check in (more_types, codecs, portals, statements, copy_options, listeners):
        with step(check.__name__):
            connection = await asyncpg.connect(server_settings={"search_path": "features"}, target_session_attrs="read-write")
            await connection.execute("CREATE SCHEMA features")
            try:
                await check(connection)
            finally:
                await connection.execute("DROP SCHEMA features CASCADE")
                await connection.close()
