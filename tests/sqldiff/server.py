"""Runs statements on a server, in a schema that is emptied for each case."""

import select
import time
from dataclasses import dataclass, field

import psycopg
from psycopg import pq

from .statement import Statement

FIRST_USER_OID = 16384
SESSION_SETUP = "SET search_path = sqldiff; SET timezone = 'UTC'; SET datestyle = 'ISO, MDY'; SET statement_timeout = '20s'"
TEMPORARY_TABLES = "SELECT relname FROM pg_class WHERE relpersistence = 't' AND relkind = 'r'"
ROLES = ["sqldiff_a", "sqldiff_b"]
NOTIFICATION_WAIT_SECONDS = 10

Row = tuple[str | None, ...]


@dataclass(frozen=True)
class Answer:
    # The command tag, or the SQLSTATE of an error.
    status: str
    # Each column's name and type. The OIDs of user-defined types differ between servers, and are given as 0.
    columns: tuple[tuple[str | None, int], ...] = ()
    rows: tuple[Row, ...] = ()
    error: str = field(default="", compare=False)


def decode(value: bytes | None) -> str | None:
    return None if value is None else value.decode(errors="backslashreplace")


def read_answer(result: pq.abc.PGresult, ordered: bool) -> Answer:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        state = decode(result.error_field(pq.DiagnosticField.SQLSTATE))
        if state is None:
            raise ConnectionError(decode(result.error_message))
        return Answer(state, error=decode(result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY)) or state)
    fields = range(result.nfields)
    columns = tuple((decode(result.fname(at)), result.ftype(at) if result.ftype(at) < FIRST_USER_OID else 0) for at in fields)
    rows = [tuple(decode(result.get_value(row, at)) for at in fields) for row in range(result.ntuples)]
    return Answer(decode(result.command_status) or "", columns, tuple(rows if ordered else sorted(rows, key=repr)))


class Server:
    """Creates its schema and roles on entry, and fails rather than take over existing ones."""

    def __init__(self, url: str, with_roles: bool) -> None:
        self.sessions = [psycopg.connect(url, autocommit=True, client_encoding="UTF8") for _ in range(2)]
        self.roles = ROLES if with_roles else []

    def __enter__(self) -> "Server":
        for name in ["SCHEMA sqldiff", *(f"ROLE {role}" for role in self.roles)]:
            self.require(f"CREATE {name}")
        return self

    def __exit__(self, *_: object) -> None:
        if not any(session.closed for session in self.sessions):
            self.clear()
        for session in self.sessions:
            session.close()

    def require(self, sql: str, session: int = 0) -> Answer:
        answer = read_answer(self.sessions[session].pgconn.exec_(sql.encode()), ordered=True)
        if answer.error:
            raise RuntimeError(f"{sql}: {answer.status} {answer.error}")
        return answer

    def clear(self) -> None:
        for at, session in enumerate(self.sessions):
            self.require("ROLLBACK", at)
            # After DISCARD ALL a node drops the temporary schema in the background, which can fail the next case with 40001.
            self.require("RESET ROLE; RESET ALL; CLOSE ALL; DEALLOCATE ALL; UNLISTEN *", at)
            for (table,) in self.require(TEMPORARY_TABLES, at).rows:
                self.require(f"DROP TABLE IF EXISTS pg_temp.{table} CASCADE", at)
            while session.pgconn.notifies():
                pass
        self.require("DROP SCHEMA sqldiff CASCADE")
        for role in self.roles:
            self.require(f"DROP ROLE {role}")

    def reset(self) -> None:
        self.clear()
        self.__enter__()
        for at in range(len(self.sessions)):
            self.require(SESSION_SETUP, at)

    def run(self, statement: Statement) -> Answer:
        connection = self.sessions[statement.is_marked("other session")].pgconn
        answer = read_answer(connection.exec_(statement.sql.encode()), statement.is_marked("ordered"))
        if statement.is_marked("last notification") and not answer.error:
            return Answer(answer.status, rows=self.notifications())
        return answer

    def notifications(self) -> tuple[Row, ...]:
        """Returns what the other session receives, up to the notification on the channel `done`."""
        connection, deadline = self.sessions[1].pgconn, time.monotonic() + NOTIFICATION_WAIT_SECONDS
        received: list[Row] = []
        while ("done", "") not in received:
            if notification := connection.notifies():
                received.append((decode(notification.relname), decode(notification.extra)))
            elif select.select([connection.socket], [], [], max(0, deadline - time.monotonic()))[0]:
                connection.consume_input()
            else:
                break
        return tuple(received)
