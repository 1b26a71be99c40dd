"""A small desktop for the test, and the means to use it as a person does: by the accessibility tree and the keyboard."""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, ClassVar, TypeVar

from gi.repository import Gio, GLib

T = TypeVar("T")
PATIENCE_SECONDS = int(os.environ["PATIENCE"])
HOME, OUT = Path.home(), Path(os.environ["OUT"])
REPOSITORY = Path(__file__).resolve().parents[2]
# The arguments of every start of the stand-in for browser, viewer and file manager.
OPENED = HOME / "opened"


def eventually(what: str, probe: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (found := probe()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(0.5)
    return found


def attempt(*command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, check=False, input=stdin, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


def run(*command: str, stdin: str = "") -> str:
    done = attempt(*command, stdin=stdin)
    assert done.returncode == 0, f"{command}: status {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


class Process:
    """A background process, whose output goes to a log in $OUT."""

    started: ClassVar[list["Process"]] = []

    def __init__(self, name: str, *command: str) -> None:
        self.log = OUT / f"{len(self.started):02}-{name}.log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.started.append(self)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def says(self, pattern: str) -> re.Match[str]:
        return eventually(f"{pattern!r} in {self.log}", lambda: re.search(pattern, self.output()))

    def wait(self) -> int:
        return self.process.wait(PATIENCE_SECONDS)

    def stop(self) -> None:
        self.process.terminate()
        self.wait()

    def child(self, name: str) -> int | None:
        """Returns the id of the child process whose name starts with `name`."""
        for children in Path(f"/proc/{self.process.pid}/task").glob("*/children"):
            try:
                for pid in children.read_text().split():
                    if Path(f"/proc/{pid}/comm").read_text().startswith(name):
                        return int(pid)
            except OSError:
                continue  # A thread or process has just ended.
        return None


def stand_in(*arguments: str) -> Process:
    return Process(arguments[0], sys.executable, str(Path(__file__).with_name("stand_ins.py")), *arguments)


def call(name: str, path: str, method: str, signature: str = "()", *arguments: Any) -> Any:
    interface, _, member = method.rpartition(".")
    parameters = GLib.Variant(signature, arguments)
    return Gio.bus_get_sync(Gio.BusType.SESSION).call_sync(name, path, interface, member, parameters, None, 0, -1).unpack()


def await_service(name: str) -> None:
    bus = "org.freedesktop.DBus"
    eventually(name, lambda: call(bus, "/", f"{bus}.NameHasOwner", "(s)", name)[0])


class Desktop:
    def __init__(self) -> None:
        Process("accessibility", "/usr/libexec/at-spi-bus-launcher", "--launch-immediately")
        await_service("org.a11y.Bus")
        Process("openbox", "openbox", "--startup", "echo ready").says("ready")
        (HOME / "dunstrc").write_text("[global]\nmarkup = full\nwidth = 420\n[urgency_normal]\ntimeout = 0\n")
        self.dunst = Process("dunst", "stdbuf", "-oL", "dunst", "-print", "-config", str(HOME / "dunstrc"))
        await_service("org.freedesktop.Notifications")
        self.tray = stand_in("tray")
        self.tray.says("ready")
        self.install_applications()

    def install_applications(self) -> None:
        applications = HOME / ".local/share/applications"
        applications.mkdir(parents=True)
        shutil.copy(REPOSITORY / "scripts/packaging/files/rockpool-desktop.desktop", applications)
        opener, types = HOME / "opener", ["x-scheme-handler/https", "text/plain", "inode/directory"]
        opener.write_text(f'#!/bin/sh\necho "$1" >>{OPENED}\n')
        opener.chmod(0o755)
        OPENED.touch()
        entry = f"[Desktop Entry]\nType=Application\nName=Opener\nExec={opener} %u\nMimeType={';'.join(types)};\n"
        (applications / "opener.desktop").write_text(entry)
        run("update-desktop-database", str(applications))
        (HOME / ".config").mkdir(exist_ok=True)
        for kind in types:
            run("gio", "mime", kind, "opener.desktop")

    def notification(self, summary: str) -> str:
        """Waits for a notification with this summary, and returns its body as dunst received it."""
        return self.dunst.says(rf"summary: '{re.escape(summary)}'\n\s*body: '((?s:.*?))'\n\s*icon")[1]

    def notifications_shown(self) -> int:
        return int(run("dunstctl", "count", "displayed"))

    def tray_item(self) -> tuple[str, str]:
        self.tray.says(r"\n:")
        name, path = self.tray.output().splitlines()[-1].split()
        return name, path

    def tray_property(self, key: str) -> str:
        get = "org.freedesktop.DBus.Properties.Get"
        return str(call(*self.tray_item(), get, "(ss)", "org.kde.StatusNotifierItem", key)[0])

    def tray_menu(self) -> dict[str, int]:
        menu = (self.tray_item()[0], self.tray_property("Menu"))
        _, (_, _, items) = call(*menu, "com.canonical.dbusmenu.GetLayout", "(iias)", 0, 1, [])
        return {properties.get("label", ""): number for number, properties, _ in items}

    def click_in_tray(self, label: str) -> None:
        number = eventually(f"{label!r} in the tray's menu", lambda: self.tray_menu().get(label))
        menu = (self.tray_item()[0], self.tray_property("Menu"))
        try:
            call(*menu, "com.canonical.dbusmenu.Event", "(isvu)", number, "clicked", GLib.Variant("i", 0), 0)
        except GLib.Error:
            # The app may quit before it answers.
            if label != "Quit":
                raise

    def tray_image(self) -> bytes:
        return (Path(self.tray_property("IconThemePath")) / f"{self.tray_property('IconName')}.png").read_bytes()


def windows() -> dict[str, str]:
    """Returns the ids of the visible windows, by title."""
    listing = attempt("wmctrl", "-l").stdout
    return {"".join(line.split(None, 3)[3:]): line.split()[0] for line in listing.splitlines()}


def window(title: str) -> str:
    return eventually(f"the window {title!r}", lambda: next((i for t, i in windows().items() if t.endswith(title)), None))


def focus(title: str) -> None:
    wanted = window(title)
    run("wmctrl", "-ia", wanted)
    eventually(f"the focus on {title!r}", lambda: int(wanted, 16) == int(run("xdotool", "getwindowfocus")))


def screenshot(name: str) -> None:
    """Saves the screen once two captures in a row are equal, or after a few attempts."""
    path, previous = OUT / f"{name}.png", b""
    for _ in range(4):
        time.sleep(0.3)
        run("import", "-window", "root", "-strip", "-quality", "10", str(path))
        if previous == (previous := path.read_bytes()):
            return


def descendants(node: Any) -> Iterator[Any]:
    for child in node:
        # A file dialog's list is long, and no step looks into it.
        if child is not None and child.getRoleName() != "table":
            yield child
            yield from descendants(child)


def find(role: str, text: str, focused: bool = False) -> Any:
    """Waits for a visible element whose role contains `role`, and whose name or text starts with `text`."""
    # Importing connects to the accessibility bus, which `Desktop` starts.
    import pyatspi

    pyatspi.setTimeout(PATIENCE_SECONDS * 1000, -1)

    def matches(node: Any) -> bool:
        state = pyatspi.STATE_FOCUSED if focused else pyatspi.STATE_VISIBLE
        if role not in node.getRoleName() or not node.getState().contains(state):
            return False
        content = node.queryText().getText(0, -1) if "Text" in node.get_interfaces() else ""
        return bool(node.name.strip().startswith(text) or content.strip().startswith(text))

    def probe() -> list[Any]:
        try:
            return next(([node] for node in descendants(pyatspi.Registry.getDesktop(0)) if matches(node)), [])
        except (GLib.Error, IndexError, NotImplementedError):
            return []  # The tree changed during the walk.

    return eventually(f"the {role} {text!r}", probe)[0]


def is_shown(text: str) -> bool:
    """Returns whether the app shows a label of its own that starts with `text`."""
    import pyatspi

    labels = (node for node in descendants(pyatspi.Registry.getDesktop(0)) if node.getRoleName() == "label")
    return any(node.name.startswith(text) and node.getState().contains(pyatspi.STATE_SHOWING) for node in labels)


def click(role: str, text: str) -> None:
    assert find(role, text).queryAction().doAction(0)


def type_into(role: str, label: str, text: str, then: str) -> None:
    assert find(role, label).queryComponent().grabFocus()
    run("xdotool", "type", "--", text)
    run("xdotool", "key", then)


def choose_file(dialog: str, path: Path) -> None:
    """Enters a path in a file dialog and accepts it."""
    focus(dialog)
    if dialog != "Save":
        run("xdotool", "key", "ctrl+l")
    assert find("text", "", focused=True).queryEditableText().setTextContents(str(path))
    # The dialog ignores Enter until it has looked the path up.
    eventually("the dialog to close", lambda: dialog not in windows() or bool(run("xdotool", "key", "Return", "sleep", "1")))


class Device:
    """A device, used through the command line."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.command = ("rockpool", "--home", str(home), "--json")

    def __call__(self, *arguments: str, stdin: str = "") -> Any:
        return json.loads((run(*self.command, *arguments, stdin=stdin).splitlines() or ["null"])[-1])

    def status(self) -> dict[str, Any]:
        """Returns the open pool's status, which is empty if there is none."""
        done = attempt(*self.command, "status")
        return json.loads(done.stdout) if done.returncode == 0 else {}

    def pid(self) -> int:
        """Waits for a pool to be open, which the window's title does not show, and returns its process."""
        return int(eventually("the pool to open", self.status)["pid"])
