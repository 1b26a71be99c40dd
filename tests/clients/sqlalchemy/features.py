"""Reflection of every kind of object, Alembic's autogenerate, and two-phase commit.

`reflected.txt` holds what `reflection` returns on PostgreSQL 15.
"""

from pathlib import Path

from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from sqlalchemy import Connection, Engine, MetaData, inspect, text
from sqlalchemy.engine import ObjectKind, ObjectScope
from sqlalchemy.orm import Session

from steps import equal, step

HERE = Path(__file__).parent
LISTS = ["table_names", "view_names", "materialized_view_names", "temp_table_names", "temp_view_names", "sequence_names",
         "foreign_table_names", "enums", "domains"]
PARTS = ["columns", "pk_constraint", "foreign_keys", "indexes", "unique_constraints", "check_constraints", "table_comment",
         "table_options"]


def create_objects(connection: Connection) -> None:
    connection.exec_driver_sql((HERE / "objects.sql").read_text())


def reflection(connection: Connection) -> list[str]:
    inspector = inspect(connection)
    lines = [f"{name}: {item}" for name in LISTS for item in getattr(inspector, f"get_{name}")()]
    for part in PARTS:
        for (_, table), found in getattr(inspector, f"get_multi_{part}")(kind=ObjectKind.ANY, scope=ObjectScope.ANY).items():
            items = [{key: value for key, value in item.items() if value} for item in (found if type(found) is list else [found])]
            lines += [f"{table} {part}: {item}" for item in items if item]
    return sorted(lines)


def differences(connection: Connection) -> set[str]:
    create_objects(connection)
    return set(reflection(connection)) ^ set((HERE / "reflected.txt").read_text().splitlines())


def run(engine: Engine) -> None:
    # Each of these connections rolls back its objects.
    with step("objects"), engine.connect() as connection:
        # Only the next step compares this domain, so that its known gap hides nothing else.
        equal({line for line in differences(connection) if "'code'" not in line}, set())
        assert "parent" in inspect(connection).get_view_definition("names")

    with step("all_objects"), engine.connect() as connection:
        equal(differences(connection), set())

    with step("autogenerate"), engine.connect() as connection:
        create_objects(connection)
        metadata = MetaData()
        metadata.reflect(connection)
        connection.exec_driver_sql("DROP INDEX lowered; ALTER TABLE child DROP CONSTRAINT up, ALTER mood TYPE text")
        changes = compare_metadata(MigrationContext.configure(connection), metadata)
        equal(sorted((it[0] if type(it) is list else it)[0] for it in changes), ["add_fk", "add_index", "modify_type"])

    with step("two_phase"), Session(engine, twophase=True) as session:
        session.execute(text("INSERT INTO reefs (name) VALUES ('prepared')"))
        session.commit()
        equal(session.execute(text("DELETE FROM reefs WHERE name = 'prepared'")).rowcount, 1)
        session.commit()
