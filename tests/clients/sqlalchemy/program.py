"""SQLAlchemy 2 with Alembic: a program as its users write it."""

import asyncio
import datetime as dt
import os
import pathlib
import random
import sys
import time
import uuid
from decimal import Decimal

import alembic
import sqlalchemy
from alembic import command
from alembic.config import Config
from sqlalchemy import any_, create_engine, delete, exc, func, inspect, select, update
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.engine import URL
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.ext.automap import automap_base
from sqlalchemy.orm import Session, joinedload, selectinload

here = pathlib.Path(__file__).parent
sys.path.insert(0, str(here.parent))
import features
from models import Reef, Sample, Sighting
from steps import end, equal, restart_the_node, sqlstate, step, version

SAMPLE = {
    "id": 1,
    "small": -32768,
    "large": 2**63 - 1,
    "price": Decimal("12345678901234567890.123456789"),
    "ratio": 0.1,
    "label": "Ärger, 'quotes', \"more\", \\ and\nlines 🐠",
    "valid": True,
    "taken": dt.datetime(2024, 2, 29, 23, 59, 59, 123456, tzinfo=dt.timezone.utc),
    "day": dt.date(1582, 10, 15),
    "span": dt.timedelta(days=3, seconds=4, microseconds=5),
    "code": uuid.UUID("01234567-89ab-cdef-0123-456789abcdef"),
    "document": {"a": [1, 2.5, None, True], "ü": {"b": "c"}},
    "counts": [1, None, -3],
    "tags": ["plain", 'with "quotes"', "and, commas", "NULL", ""],
    "raw": bytes(range(256)),
}
NOTHING = {name: None for name in SAMPLE} | {"id": 2}


def url(driver):
    env = os.environ
    return URL.create(f"postgresql+{driver}", env["PGUSER"], env["PGPASSWORD"], env["PGHOST"], int(env["PGPORT"]), env["PGDATABASE"])


def retrying(engine, work):
    """Runs work(session, attempt) in a serializable transaction until it was not disturbed; answers how many it took."""
    for attempt in range(1, 20):
        try:
            with Session(engine.execution_options(isolation_level="SERIALIZABLE")) as session, session.begin():
                work(session, attempt)
            return attempt
        except exc.OperationalError as error:
            if sqlstate(error) not in ("40001", "40P01"):
                raise
            time.sleep(random.uniform(0, 0.02) * attempt)
    raise RuntimeError("too many retries")


version(f"{sqlalchemy.__version__}, alembic {alembic.__version__}")
# libpq's variables say which TLS it is.
engine = create_engine(url("psycopg"), pool_pre_ping=True, pool_size=4)

with step("connect"):
    with engine.connect() as connection:
        equal(connection.scalar(select(func.current_user())), os.environ["PGUSER"])
        assert engine.dialect.server_version_info >= (15,), engine.dialect.server_version_info

with step("migrate"):
    config = Config()
    config.set_main_option("script_location", str(here / "migrations"))
    config.attributes["engine"] = engine
    command.upgrade(config, "head")
    command.check(config)  # what the models say is what the database has
    command.downgrade(config, "base")
    command.upgrade(config, "head")

with step("write"):
    with Session(engine) as session, session.begin():
        north = Reef(name="North", depth=Decimal("12.5"))  # a trigger lowers the name
        north.sightings = [
            Sighting(species="turtle", seen=dt.datetime(2024, 1, day, tzinfo=dt.timezone.utc)) for day in range(1, 11)]
        north.sightings.append(Sighting(species="moray"))
        session.add_all([north, Reef(name="south", depth=3), Reef(name="empty")])
    with Session(engine) as session, session.begin():
        reef = session.scalars(select(Reef).where(Reef.name == "north").with_for_update()).one()
        reef.visits += 1
        reef.sightings.append(Sighting(species="parrotfish"))
        upsert = insert(Reef).values([{"name": "south", "depth": 4}, {"name": "empty", "depth": None}])
        session.execute(upsert.on_conflict_do_update(index_elements=["name"], set_={"depth": upsert.excluded.depth}))

with step("read"):
    with Session(engine) as session:
        reefs = session.scalars(select(Reef).options(selectinload(Reef.sightings)).order_by(Reef.name)).all()
        equal([(reef.name, reef.depth, reef.visits, len(reef.sightings)) for reef in reefs],
              [("empty", None, 0, 0), ("north", Decimal("12.50"), 1, 12), ("south", Decimal("4.00"), 0, 0)])
        turtles = session.scalars(
            select(Sighting).options(joinedload(Sighting.reef)).join(Sighting.reef)
            .where(Sighting.species.ilike("TURT%"), Reef.depth.between(10, 20), Reef.name.in_(["north", "south"]))
            .order_by(Sighting.seen.desc()).limit(2).offset(3)).all()
        equal([(turtle.seen.day, turtle.reef.name) for turtle in turtles], [(7, "north"), (6, "north")])
        counted = session.execute(
            select(Reef.name, func.count(Sighting.id)).outerjoin(Reef.sightings).group_by(Reef.name)
            .having(func.count(Sighting.id) > 0)).all()
        equal([tuple(row) for row in counted], [("north", 12)])
        assert session.scalar(select(select(Sighting).where(Sighting.species == "moray").exists()))
        recent = select(Sighting.reef_id, func.max(Sighting.seen).label("latest")).group_by(Sighting.reef_id).cte("recent")
        equal(len(session.execute(select(Reef.name, recent.c.latest).join(recent, recent.c.reef_id == Reef.id)).all()), 1)

with step("cursor"):
    with Session(engine) as session:
        pieces = session.scalars(select(Sighting.id).order_by(Sighting.id).execution_options(yield_per=5)).partitions()
        equal([len(piece) for piece in pieces], [5, 5, 2])

with step("rollback"):
    with Session(engine) as session:
        session.execute(delete(Reef))
        session.rollback()
        with session.begin():
            try:
                with session.begin_nested():  # a savepoint
                    session.add(Reef(name="north"))
            except exc.IntegrityError as error:
                equal(sqlstate(error), "23505")
            session.execute(update(Reef).where(Reef.name == "south").values(visits=7))
        equal(tuple(session.execute(select(func.sum(Reef.visits), func.count())).one()), (8, 3))
        for row, state in [(Sighting(reef_id=-1, species="ghost"), "23503"), (Reef(name="hill", depth=-1), "23514"),
                           (Reef(depth=1), "23502")]:
            try:
                with session.begin_nested():
                    session.add(row)
                raise AssertionError(f"{row} passed")
            except exc.IntegrityError as error:
                equal(sqlstate(error), state)

with step("types"):
    with Session(engine) as session, session.begin():
        session.add_all([Sample(**SAMPLE), Sample(**NOTHING)])
    with Session(engine) as session:
        for wanted in (SAMPLE, NOTHING):
            sample = session.get_one(Sample, wanted["id"])
            equal({name: getattr(sample, name) for name in wanted}, wanted)
        found = session.scalars(select(Sample.id).where(
            Sample.document.contains({"a": [1]}), Sample.document["ü"]["b"].astext == "c", "plain" == any_(Sample.tags),
            Sample.code == SAMPLE["code"], func.date(Sample.taken) == dt.date(2024, 2, 29), Sample.counts[1] == 1)).all()
        equal(found, [1])

with step("reflect"):
    inspector = inspect(engine)
    equal(sorted(inspector.get_table_names()), ["alembic_version", "reefs", "samples", "sightings"])
    equal(inspector.get_view_names(), ["reef_zones"])
    equal(inspector.get_columns("reef_zones")[1]["type"].enums, ["shallow", "deep"])
    assert "public" in inspector.get_schema_names()
    equal(inspector.get_table_comment("reefs"), {"text": "where divers go"})
    equal([(column["name"], str(column["type"]), column["nullable"]) for column in inspector.get_columns("sightings")],
          [("id", "BIGINT", False), ("reef_id", "INTEGER", False), ("species", "VARCHAR(120)", False), ("seen", "TIMESTAMP", False)])
    key, = inspector.get_foreign_keys("sightings")
    equal((key["name"], key["referred_table"], key["options"]), ("sightings_reef_id_fkey", "reefs", {"ondelete": "CASCADE"}))
    equal([(index["name"], index["column_names"]) for index in inspector.get_indexes("sightings")],
          [("sightings_by_species", ["species", "seen"])])
    equal([constraint["name"] for constraint in inspector.get_unique_constraints("reefs")], ["reefs_name_key"])
    equal([constraint["sqltext"] for constraint in inspector.get_check_constraints("reefs")], ["depth >= 0::numeric"])
    equal(inspector.get_pk_constraint("reefs")["constrained_columns"], ["id"])
    Mapped = automap_base()
    Mapped.prepare(autoload_with=engine)
    equal(sorted(Mapped.classes.keys()), ["alembic_version", "reefs", "samples", "sightings"])
    with Session(engine) as session:
        equal(len(session.scalars(select(Mapped.classes.reefs).filter_by(name="north")).one().sightings_collection), 12)

with step("conflict"):
    def visit(session, attempt):
        reef = session.scalars(select(Reef).where(Reef.name == "north")).one()
        if attempt == 1:
            with Session(engine) as other, other.begin():
                other.execute(update(Reef).where(Reef.name == "north").values(visits=Reef.visits + 10))
        reef.visits += 1

    equal(retrying(engine, visit), 2)
    with Session(engine) as session:
        equal(session.scalar(select(Reef.visits).where(Reef.name == "north")), 12)

async def with_asyncpg():
    engine = create_async_engine(url("asyncpg"))
    async with AsyncSession(engine) as session, session.begin():
        session.add(Reef(name="async", sightings=[Sighting(species="octopus")]))
    async with AsyncSession(engine) as session, session.begin():
        reef = (await session.scalars(select(Reef).options(selectinload(Reef.sightings)).where(Reef.name == "async"))).one()
        equal([sighting.species for sighting in reef.sightings], ["octopus"])
        await session.delete(reef)
    async with engine.connect() as connection:
        equal(len(await connection.run_sync(lambda sync: inspect(sync).get_columns("samples"))), len(SAMPLE))
    await engine.dispose()

with step("asyncpg"):
    asyncio.run(with_asyncpg())

features.run(engine)

with step("restart"):
    restart_the_node()
    with Session(engine) as session, session.begin():
        equal(session.scalar(select(func.count()).select_from(Sighting)), 12)
        session.add(Reef(name="new"))
    with Session(engine) as session:
        equal(session.get_one(Sample, 1).raw, SAMPLE["raw"])

engine.dispose()
end()
