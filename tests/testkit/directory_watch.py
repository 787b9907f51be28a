"""Records with inotify which files of a directory any process opens, and whether a process lists the directory."""

import ctypes
import os
import pathlib
import struct

IN_ACCESS, IN_OPEN, IN_Q_OVERFLOW = 0x1, 0x20, 0x4000
EVENT = struct.Struct("iIII")


class DirectoryWatch:
    """`opened` and `was_listed` are current after `poll`, and after the `with` block."""

    def __init__(self, directory: pathlib.Path) -> None:
        self.opened: list[str] = []
        self.was_listed = False
        libc = ctypes.CDLL(None, use_errno=True)
        descriptor = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        assert descriptor >= 0, os.strerror(ctypes.get_errno())
        self._events = open(descriptor, "rb", buffering=0)
        assert libc.inotify_add_watch(descriptor, bytes(directory), IN_ACCESS | IN_OPEN) >= 0, os.strerror(ctypes.get_errno())

    def __enter__(self) -> DirectoryWatch:
        return self

    def __exit__(self, *_: object) -> None:
        with self._events:
            self.poll()

    def poll(self) -> DirectoryWatch:
        while events := self._events.read(1 << 16):
            end = 0
            while end < len(events):
                _, mask, _, name_bytes = EVENT.unpack_from(events, end)
                end += EVENT.size + name_bytes
                name = events[end - name_bytes : end].rstrip(b"\0").decode()
                assert not mask & IN_Q_OVERFLOW, "inotify has dropped events"
                if name and mask & IN_OPEN:
                    self.opened.append(name)
                # A sync opens the directory too, but only a listing reads it.
                if not name and mask & IN_ACCESS:
                    self.was_listed = True
        return self
