"""psycopg's features beyond a first program. Each function is a step, and runs in a schema of its own."""

import datetime as dt
import enum
import ipaddress
import threading
import uuid
from collections.abc import Callable
from decimal import Decimal

import psycopg
from psycopg import Connection, errors, sql
from psycopg.types.composite import CompositeInfo, register_composite
from psycopg.types.enum import EnumInfo, register_enum
from psycopg.types.json import Json, Jsonb
from psycopg.types.multirange import Multirange, MultirangeInfo
from psycopg.types.range import Range, RangeInfo

from steps import equal, step

ZONE = dt.timezone(dt.timedelta(hours=5, minutes=30))
VALUES = {
    "inet": ipaddress.ip_interface("2001:db8::1/64"),
    "cidr": ipaddress.ip_network("10.0.0.0/8"),
    "timetz": dt.time(1, 2, 3, 4, ZONE),
    "interval": dt.timedelta(days=-3, microseconds=7),
    "numeric": Decimal("Infinity"),
    "float4": float("-inf"),
    "oid": 4_000_000_000,
    "name": "é",
    "uuid": uuid.UUID(int=7),
    "int4range": Range(1, 5),
    "int8range": Range(empty=True),
    "numrange": Range(Decimal("1.5"), None, "()"),
    "daterange": Range(dt.date(2020, 1, 1), dt.date(2021, 1, 1)),
    "tsrange": Range(None, dt.datetime(2020, 1, 1), "(]"),
    "tstzrange": Range(dt.datetime(2020, 1, 1, tzinfo=ZONE), None),
    "int4multirange": Multirange([Range(1, 3), Range(7, 9)]),
}


def one(connection: Connection, query: str, *values: object, binary: bool = False) -> object:
    return connection.execute(query, values or None, binary=binary).fetchone()[0]


def more_types(connection: Connection) -> None:
    for binary in (False, True):
        mark = "%b" if binary else "%t"
        equal(one(connection, f"SELECT {mark}", [[1, 2], [3, None]], binary=binary), [[1, 2], [3, None]])
        for wrap in (Json, Jsonb):
            equal(one(connection, f"SELECT {mark}", [wrap({"b": 1})], binary=binary), [{"b": 1}])
    for name, value in VALUES.items():
        connection.execute(f"CREATE TABLE t (v {name}, a {name}[])")
        connection.execute(f"INSERT INTO t VALUES (%s::{name}, %s::{name}[])", (value, [value, None]))
        for form in ("text", "binary"):
            with connection.cursor().copy(f"COPY t FROM STDIN (FORMAT {form})") as copy:
                copy.set_types([name, f"{name}[]"])
                copy.write_row((value, [value, None]))
        for binary in (False, True):
            equal(connection.execute("TABLE t", binary=binary, prepare=False).fetchall(), [(value, [value, None])] * 3)
        connection.execute("DROP TABLE t")
    equal(RangeInfo.fetch(connection, "int4range").subtype_oid, 23)
    equal(MultirangeInfo.fetch(connection, "int4multirange").range_oid, 3904)


def user_types(connection: Connection) -> None:
    connection.execute("CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE card AS (n int, m mood, tags text[])")
    connection.execute("CREATE DOMAIN positive AS int CHECK (VALUE > 0)")
    mood, card = enum.Enum("Mood", "sad glad"), CompositeInfo.fetch(connection, "card")
    register_enum(EnumInfo.fetch(connection, "mood"), connection, mood)
    register_composite(card, connection)
    hand = card.python_type(1, mood.glad, ["a b"])
    for mark, binary in (("%t", False), ("%b", True)):
        for value in (mood.sad, [mood.glad], hand, [hand]):
            equal(one(connection, f"SELECT {mark}", value, binary=binary), value)
        equal(one(connection, f"SELECT {mark}::positive", 3, binary=binary), 3)
        equal(one(connection, "SELECT ROW('a'::text, NULL::int)", binary=binary), ("a", None))


def scrolling(connection: Connection) -> None:
    for binary in (False, True):
        with connection.cursor("c", binary=binary, scrollable=True, withhold=True) as cursor:
            cursor.execute("SELECT generate_series(1, %s::int)", (9,))
            cursor.scroll(5, "absolute")
            cursor.scroll(-2)
            equal(cursor.fetchmany(2), [(4,), (5,)])
    connection.execute("CREATE FUNCTION f(c refcursor) RETURNS refcursor LANGUAGE plpgsql "
                       "AS 'BEGIN OPEN c FOR SELECT 7; RETURN c; END'")
    with connection.transaction(), connection.cursor(one(connection, "SELECT f('made')")) as cursor:
        equal(cursor.fetchall(), [(7,)])
    equal(list(connection.cursor().stream("SELECT generate_series(1, 3)")), [(1,), (2,), (3,)])


def pipelines(connection: Connection) -> None:
    connection.execute("CREATE TABLE t (n int PRIMARY KEY)")
    with connection.pipeline() as pipeline, connection.cursor() as cursor:
        cursor.executemany("INSERT INTO t VALUES (%s) RETURNING n", [(1,), (2,)], returning=True)
        equal([result.fetchone() for result in cursor.results()], [(1,), (2,)])
        pipeline.sync()
        try:
            with connection.transaction():
                cursor.executemany("INSERT INTO t VALUES (%s)", [(3,), (1,)])
        except errors.UniqueViolation as error:
            equal((error.diag.constraint_name, error.diag.table_name), ("t_pkey", "t"))
    equal(connection.execute("SELECT count(*) FROM t", prepare=True).fetchone(), (2,))
    assert ("SELECT count(*) FROM t",) in connection.execute("SELECT statement FROM pg_prepared_statements").fetchall()


def messages(connection: Connection) -> None:
    connection.execute("LISTEN news")
    with psycopg.connect() as other:
        other.execute("SELECT pg_notify('news', %s)", ("é",))
    equal([notify.payload for notify in connection.notifies(timeout=10, stop_after=1)], ["é"])
    notices = []
    connection.add_notice_handler(lambda notice: notices.append((notice.severity, notice.message_primary, notice.message_hint)))
    connection.execute("DO $$ BEGIN RAISE WARNING 'w'; RAISE INFO 'i' USING HINT = 'h'; END $$")
    equal(notices, [("WARNING", "w", None), ("INFO", "i", "h")])


def cancelling(connection: Connection) -> None:
    threading.Timer(1, connection.cancel_safe).start()
    try:
        connection.execute("SELECT pg_sleep(20)")
    except errors.QueryCanceled:
        return
    raise AssertionError("the statement was not cancelled")


def literals(connection: Connection) -> None:
    for value in (b"\0\\", "a\\'", -1, [1.5], dt.date.max, VALUES["timetz"], VALUES["inet"], VALUES["daterange"]):
        equal(psycopg.ClientCursor(connection).execute("SELECT %s", (value,)).fetchone(), (value,))
    for style in ("German", "SQL, DMY", "Postgres, MDY"):
        connection.execute(sql.SQL("SET DateStyle = {}").format(style))
        equal(one(connection, "SELECT %s", dt.datetime(2020, 3, 4, 5)), dt.datetime(2020, 3, 4, 5))


def two_phase(connection: Connection) -> None:
    connection.execute("CREATE TABLE t (n int)")
    for number, finish in enumerate((connection.tpc_rollback, connection.tpc_commit)):
        other = psycopg.connect()
        other.tpc_begin(other.xid(1, "global", "branch"))
        with other.cursor().copy("COPY features.t FROM STDIN") as copy:
            copy.write_row((number,))
        other.tpc_prepare()
        other.close()
        [xid] = [xid for xid in connection.tpc_recover() if xid.database == connection.info.dbname]
        equal((xid.gtrid, xid.owner), ("global", connection.info.user))
        finish(xid)
    equal(connection.execute("TABLE t").fetchall(), [(1,)])


def run_step(check: Callable[[Connection], None]) -> None:
    with step(check.__name__), psycopg.connect(autocommit=True) as connection:
        connection.execute("CREATE SCHEMA features; SET search_path = features")
        try:
            check(connection)
        finally:
            connection.execute("DROP SCHEMA features CASCADE")


def run() -> None:
    for check in (more_types, user_types, scrolling, pipelines, messages, cancelling, literals, two_phase):
        run_step(check)
