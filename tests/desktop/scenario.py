"""Ann uses the desktop app and Bob the command line, with a real node. `run` starts this."""

import os
import signal
import sys
import time
from pathlib import Path

from desktop import (
    HOME,
    OPENED,
    OUT,
    Desktop,
    Device,
    Process,
    attempt,
    choose_file,
    click,
    eventually,
    find,
    focus,
    is_shown,
    run,
    screenshot,
    stand_in,
    type_into,
    window,
    windows,
)

TITLE = "reef · Rockpool"


class World:
    app: Process

    def __init__(self) -> None:
        self.desktop = Desktop()
        ports = [word for flag in ("grpc", "pg", "http", "web") for word in (f"--{flag}", "127.0.0.1:0")]
        node = Process("node", "rockpool-node", "start", "--data", str(HOME / "node"), *ports)
        self.address = node.says(r"(rockpool://\S+)\s")[1]
        self.site = node.says(r"for browsers\s+(\S+)\s")[1]
        self.ann, self.bob = Device(HOME / ".rockpool"), Device(HOME / "bob")
        self.bob("server", "add", self.address)
        self.bob("signup", "bob", "--password-file", "-", stdin="a test password of bob")
        self.bob("pool", "create", "reef")
        self.bob("pool", "settings", "reef", "--announcers", "everybody")
        Process("bob", *self.bob.command, "open", "reef").says('"opened"')

    def start_app(self, *arguments: str) -> None:
        self.app = Process("app", "rockpool-desktop", *arguments)

    def await_link(self) -> None:
        eventually("a link between the devices", lambda: self.ann.status().get("linked"))

    def show(self) -> None:
        run("rockpool-desktop")
        focus("Rockpool")

    def hide(self) -> None:
        run("wmctrl", "-ic", window("Rockpool"))
        eventually("the window to close", lambda: not windows())

    def go_to(self, section: str) -> None:
        self.show()
        click("link", section)

    def offer_by_ann(self, name: str) -> str:
        offers = eventually(f"the offer {name}", lambda: [it for it in self.bob("offers") if it["name"] == name])
        return str(offers[0]["id"])


def await_opened(target: str) -> None:
    eventually(f"{target} to be opened", lambda: OPENED.read_text().replace("file://", "").endswith(target + "\n"))


def joins_by_web_invite(world: World) -> None:
    code = world.bob("pool", "invite", "reef")["invite"].split("/")[-1]
    invite = f"{world.site}#/invite/{code}"
    world.start_app(invite)
    find("dialog", "Use this server?")
    screenshot("cluster")
    assert not (world.ann.home / "server.json").exists(), "the cluster was added before the user agreed"
    assert code not in Path(f"/proc/{world.app.process.pid}/cmdline").read_text()
    click("button", "Use it")
    find("button", "Create account")
    focus("Rockpool")
    type_into("entry", "Login name", "ann", then="Tab")
    type_into("password", "Password", "a test password of ann", then="Return")

    click("link", "Download")
    choose_file("Save", HOME / "key.txt")
    eventually("the saved recovery key", lambda: (HOME / "key.txt").exists() and "ann" in (HOME / "key.txt").read_text())
    click("button", "I have kept it")
    focus(TITLE)
    world.await_link()
    type_into("entry", "Message", "hello from the app", then="Return")
    eventually("Ann's message", lambda: "hello from the app" in str(world.bob("history")))
    screenshot("talk")
    assert not is_shown("This page comes from an earlier version")


def explains_failed_starts(world: World) -> None:
    for command, status, text in [
        (["env", "-u", "DISPLAY", "rockpool-desktop"], 5, "there is no display"),
        (["env", "DISPLAY=nonsense", "rockpool-desktop"], 5, "cannot open the display nonsense"),
        (["rockpool-desktop", "rockpool://cut/#off"], 2, "Was it copied whole?"),
        (["rockpool-desktop", "--home", str(HOME / "key.txt")], 6, "key.txt"),
    ]:
        done = attempt(*command)
        assert (done.returncode, text in done.stderr) == (status, True), done
    assert "display" in world.desktop.notification("Rockpool could not start")
    run("dunstctl", "close-all")


def notifies_while_hidden(world: World) -> None:
    desktop, bob = world.desktop, world.bob
    plain_icon = desktop.tray_image()
    world.hide()
    assert "stays online" in desktop.notification("Rockpool is still running")
    run("dunstctl", "close-all")

    bob("say", "an ordinary message")
    eventually("the unread count", lambda: "Show Rockpool (1 unread)" in desktop.tray_menu())
    bob("say", '@ann <b>look</b> & <a href="https://example.org">click</a>')
    body = desktop.notification("bob mentioned you in reef")
    assert body == '@ann &lt;b&gt;look&lt;/b&gt; &amp; &lt;a href="https://example.org"&gt;click&lt;/a&gt;', body
    bob("whisper", "ann", "a secret")
    assert desktop.notification("2 new messages in reef").endswith("\nbob whispered: a secret")
    bob("announce", "low tide at six")
    assert desktop.notification("3 new messages in reef").endswith("\nbob pinned a message: low tide at six")
    assert desktop.notifications_shown() == 1 and "ordinary" not in desktop.dunst.output()
    eventually("the unread count", lambda: "Show Rockpool (4 unread)" in desktop.tray_menu())
    assert desktop.tray_image() != plain_icon
    (OUT / "tray.png").write_bytes(desktop.tray_image())
    screenshot("notification")

    run("dunstctl", "action")
    focus(TITLE)
    eventually("the count to clear", lambda: "Show Rockpool" in desktop.tray_menu())
    eventually("the notification to go", lambda: desktop.notifications_shown() == 0)


def keeps_settings_and_starts_at_login(world: World) -> None:
    desktop, entry = world.desktop, HOME / ".config/autostart/rockpool-desktop.desktop"
    world.go_to("Account")
    click("radio", "Every message and file")
    click("check", "Start at login")
    eventually("the autostart entry", entry.exists)
    run("desktop-file-validate", str(entry))
    screenshot("settings")
    run("xdotool", "key", "ctrl+q")
    assert world.app.wait() == 0 and not world.ann.status(), "quitting closes the pool"

    world.bob("say", "while you were away")
    world.app = Process("app", "sh", "-c", "exec " + entry.read_text().split("\nExec=")[1])
    assert desktop.notification("bob in reef") == "while you were away"
    assert not windows()
    desktop.click_in_tray("Start at login")
    eventually("the entry's removal", lambda: not entry.exists())
    desktop.click_in_tray("Show Rockpool (1 unread)")
    focus(TITLE)


def offers_by_path(world: World) -> None:
    picked, dropped = HOME / "picked.txt", HOME / "dropped földer"
    picked.write_text("picked")
    dropped.mkdir()
    (dropped / "inside.txt").write_text("dropped")
    world.go_to("Files")
    click("button", "Share files")
    choose_file("Share files", picked)
    world.bob("get", world.offer_by_ann(picked.name), "--to", str(HOME / "got"), "--yes")

    source = stand_in("drag", dropped.as_uri())
    focus("Drag source")
    run("xdotool", "mousemove", "--window", window("Drag source"), "20", "15", "mousedown", "1")
    for step in range(1, 13):
        run("xdotool", "mousemove", str(55 * step), str(35 * step), "sleep", "0.1")
    screenshot("drag")
    run("xdotool", "mouseup", "1")
    world.bob("get", world.offer_by_ann(dropped.name), "--to", str(HOME / "got"), "--yes")
    source.stop()

    assert (HOME / "got/picked.txt").read_text() == "picked"
    assert (HOME / "got" / dropped.name / "inside.txt").read_text() == "dropped"
    assert len(world.bob("offers")) == 2
    assert not [path for path in world.ann.home.glob("spool/**/*") if path.is_file()], "a file was copied"


def opens_downloads_and_links(world: World) -> None:
    def download(name: str) -> None:
        (HOME / name).write_text(f"the file {name}")
        offer = world.bob("send", str(HOME / name))["id"]
        eventually(f"the offer {name}", lambda: offer in str(world.ann("offers")))
        world.ann("get", offer, "--to", str(HOME / "in"), "--yes")

    download("notes.txt")
    download("run.sh")
    world.go_to("Files")
    click("button", "Open notes.txt")
    await_opened(f"{HOME}/in/notes.txt")
    click("button", "Show in folder: notes.txt")
    await_opened(f"{HOME}/in")

    file_manager = stand_in("file-manager")
    file_manager.says("ready")
    click("button", "Open run.sh")
    file_manager.says(f"file://{HOME}/in/run.sh")
    find("", "A file of this kind could run a program")
    screenshot("files")

    world.bob("say", "https://example.org/tides")
    world.go_to("Talk")
    click("link", "https://example.org/tides")
    await_opened("https://example.org/tides")
    assert len(windows()) == 1 and "run.sh" not in OPENED.read_text()

    (HOME / "in/notes.txt").write_text("edited since")
    world.go_to("Files")
    click("button", "Open notes.txt")
    await_opened(f"{HOME}/in")


def asks_for_the_microphone(world: World) -> None:
    modules = ["--load=module-native-protocol-unix", "--load=module-sine-source", "--load=module-null-sink"]
    sound = Process("sound", "pulseaudio", "-n", "--exit-idle-time=-1", *modules)
    eventually("the sound server", Path(os.environ["XDG_RUNTIME_DIR"], "pulse/native").exists)
    world.go_to("Live")
    click("button", "Go live")
    find("label", "Let Rockpool use your microphone?")
    screenshot("microphone")
    click("button", "Deny")
    find("", "This page may not use the microphone")
    assert not world.bob.status()["live"]
    click("button", "Go live")
    click("button", "Allow")
    eventually("the broadcast", lambda: world.bob.status()["live"])
    screenshot("live")
    click("button", "End broadcast")
    eventually("the broadcast's end", lambda: not world.bob.status()["live"])
    sound.stop()


def takes_links_in_the_running_app(world: World) -> None:
    world.hide()
    run("gio", "open", f"rockpool://elsewhere.example:7400/#{'0' * 64}/invite/code")
    focus("Rockpool")
    find("dialog", "A link for another server")
    screenshot("other-cluster")
    run("xdotool", "key", "Escape")

    world.bob("pool", "create", "cove")
    run("gio", "open", world.bob("pool", "invite", "cove")["invite"])
    click("button", "Join")
    window("cove · Rockpool")
    click("button", "reef")
    window(TITLE)
    assert len(windows()) == 1 and world.app.process.poll() is None


def recovers_from_crashes(world: World) -> None:
    world.await_link()
    world.hide()
    before = world.ann.pid()
    os.kill(before, signal.SIGKILL)
    eventually("the pool to open again", lambda: world.ann.status().get("pid", before) != before)
    world.bob("whisper", "ann", "after the crash")
    assert world.desktop.notification("bob whispered in reef") == "after the crash"

    world.show()
    before = eventually("the page's process", lambda: world.app.child("WebKitWebProces"))
    os.kill(before, signal.SIGKILL)
    eventually("a new page", lambda: world.app.child("WebKitWebProces") not in (None, before))
    window(TITLE)

    world.app.process.kill()
    eventually("the server to end with the app", lambda: not world.ann.status())
    world.start_app()
    window(TITLE)


def explains_a_server_that_cannot_start(world: World) -> None:
    server = world.ann.pid()
    # rockpool refuses a home that others can write to.
    world.ann.home.chmod(0o777)
    os.kill(server, signal.SIGKILL)
    find("label", '"rockpool web" did not start')
    screenshot("failure")
    world.ann.home.chmod(0o700)
    click("button", "Try again")
    window(TITLE)


def shares_a_running_server_and_pool(world: World) -> None:
    world.desktop.click_in_tray("Quit")
    assert world.app.wait() == 0
    # The pool stores this warning for its first subscriber, which the app is before its page has loaded.
    phone = Device(HOME / "phone")
    phone("server", "add", world.address)
    phone("login", "ann", "--password-file", "-", stdin="a test password of ann")
    server = Process("web", *world.ann.command, "web", "--no-browser", "--port", "0")
    server.says("url")
    world.ann("open", "reef", "--detach")
    warnings = world.ann.home / "warnings.json"
    eventually("the stored warning", lambda: warnings.exists() and "new device" in warnings.read_text())
    world.start_app()
    window(TITLE)
    find("", "Your account was logged in to with a new device")
    screenshot("shared")
    assert world.app.child("rockpool") is None

    os.kill(world.ann.pid(), signal.SIGKILL)
    eventually("the other server to open the pool", lambda: world.ann.status().get("pid") == server.process.pid)
    focus(TITLE)
    run("xdotool", "key", "ctrl+q")
    assert world.app.wait() == 0 and world.ann.status(), "the other server keeps its pool"

    world.start_app()
    window(TITLE)
    server.stop()
    eventually("the app to take over", lambda: world.ann.status().get("pid", 0) == world.app.child("rockpool"))


STEPS = [
    joins_by_web_invite,
    explains_failed_starts,
    notifies_while_hidden,
    keeps_settings_and_starts_at_login,
    offers_by_path,
    opens_downloads_and_links,
    asks_for_the_microphone,
    takes_links_in_the_running_app,
    recovers_from_crashes,
    explains_a_server_that_cannot_start,
    shares_a_running_server_and_pool,
]


def main(only: list[str]) -> None:
    if unknown := set(only) - {step.__name__ for step in STEPS}:
        sys.exit(f"there is no step {unknown.pop()}")
    try:
        world = World()
        for step in [step for step in STEPS if not only or step is STEPS[0] or step.__name__ in only]:
            started = time.monotonic()
            step(world)
            print(f"ok      {step.__name__} ({time.monotonic() - started:.0f} s)", flush=True)
    except Exception:
        screenshot("failed")
        print(f"FAILED  the screen and the logs are in {OUT}", flush=True)
        raise
    finally:
        attempt(*Device(HOME / ".rockpool").command, "close")
        for process in reversed(Process.started):
            process.stop()


main(sys.argv[1:])
