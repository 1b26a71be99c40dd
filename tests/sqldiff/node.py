"""Starts a temporary node on loopback."""

import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from psycopg.conninfo import make_conninfo

START_SECONDS_MAX = 60


def free_ports(count: int) -> list[int]:
    with ExitStack() as listeners:
        ports = [listeners.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
    return ports


@contextmanager
def temporary_node(program: Path) -> Iterator[str]:
    """Yields the node's connection string."""
    with tempfile.TemporaryDirectory(prefix="sqldiff-") as folder:
        data, log = Path(folder, "data"), Path(folder, "log")
        ports = dict(zip(["pg", "grpc", "http"], free_ports(3)))
        command = [str(program), "start", f"--data={data}", *(f"--{name}=127.0.0.1:{port}" for name, port in ports.items())]
        # The caller's settings could make the node join a real cluster.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ROCKPOOL_")}
        with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, env=environment) as node:
            try:
                deadline = time.monotonic() + START_SECONDS_MAX
                while "rockpool://" not in log.read_text():
                    if node.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError("the node did not start")
                    time.sleep(0.05)
                password = (data / "pgpass").read_text().strip().rpartition(":")[2]
                yield make_conninfo(host="127.0.0.1", port=ports["pg"], user="root", password=password, dbname="rockpool")
            except Exception:
                print(f"The end of the node's log:\n{log.read_text()[-4000:]}")
                raise
            finally:
                node.kill()
