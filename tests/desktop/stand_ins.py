"""Stand-ins for parts of a desktop, each run as a process.

tray          a StatusNotifierWatcher, which prints the bus name and path of each tray icon
file-manager  org.freedesktop.FileManager1, which prints the URIs that it is asked to show
drag URI      a window from which that file can be dragged
"""

import sys
from typing import Any

import gi

gi.require_versions({"Gdk": "3.0", "Gtk": "3.0"})
from gi.repository import Gio, GLib  # noqa: E402

WATCHER = """<method name="RegisterStatusNotifierItem"><arg type="s"/></method>
    <property name="IsStatusNotifierHostRegistered" type="b" access="read"/>"""
FILE_MANAGER = '<method name="ShowItems"><arg type="as"/><arg type="s"/></method>'


def serve(name: str, path: str, members: str) -> None:
    def on_call(_bus: Any, sender: str, _path: str, _interface: str, _method: str, arguments: Any, call: Any) -> None:
        print(sender, arguments[0], flush=True)
        call.return_value(None)

    interface = Gio.DBusNodeInfo.new_for_xml(f'<node><interface name="{name}">{members}</interface></node>')
    bus = Gio.bus_get_sync(Gio.BusType.SESSION)
    bus.register_object(path, interface.interfaces[0], on_call, lambda *_: GLib.Variant("b", True))
    Gio.bus_own_name_on_connection(bus, name, Gio.BusNameOwnerFlags.NONE, lambda *_: print("ready", flush=True))
    GLib.MainLoop().run()


def drag(uri: str) -> None:
    from gi.repository import Gdk, Gtk

    handle = Gtk.Button(label="Drag me")
    handle.drag_source_set(Gdk.ModifierType.BUTTON1_MASK, [], Gdk.DragAction.COPY)
    handle.drag_source_add_uri_targets()
    handle.connect("drag-data-get", lambda _handle, _context, data, *_: data.set_uris([uri]))
    window = Gtk.Window(title="Drag source", child=handle)
    window.move(0, 0)
    window.show_all()
    Gtk.main()


match sys.argv[1:]:
    case ["tray"]:
        serve("org.kde.StatusNotifierWatcher", "/StatusNotifierWatcher", WATCHER)
    case ["file-manager"]:
        serve("org.freedesktop.FileManager1", "/org/freedesktop/FileManager1", FILE_MANAGER)
    case ["drag", uri]:
        drag(uri)
    case _:
        sys.exit(__doc__)
