"""Applies a container seccomp profile to a child process through libseccomp, the library that container runtimes use."""

import ctypes
from collections.abc import Callable
from typing import Any

KILL_PROCESS, ERRNO, ALLOW = 0x80000000, 0x00050000, 0x7FFF0000
OPERATORS = {"SCMP_CMP_NE": 1, "SCMP_CMP_MASKED_EQ": 7}
UNKNOWN_CALL = -1


class Comparison(ctypes.Structure):
    _fields_ = [("index", ctypes.c_uint), ("operator", ctypes.c_int), ("value", ctypes.c_uint64), ("value_two", ctypes.c_uint64)]


def loader(profile: dict[str, Any], default_action: int) -> Callable[[], None]:
    """Returns a `preexec_fn`. `default_action` applies to the system calls that the profile does not list."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(default_action)))
    for rule in profile["syscalls"]:
        action = {"SCMP_ACT_ALLOW": ALLOW, "SCMP_ACT_ERRNO": ERRNO | rule.get("errnoRet", 1)}[rule["action"]]
        conditions = [Comparison(arg["index"], OPERATORS[arg["op"]], arg["value"], arg.get("valueTwo", 0)) for arg in rule.get("args", [])]
        array = (Comparison * len(conditions))(*conditions)
        for name in rule["names"]:
            number = library.seccomp_syscall_resolve_name(name.encode())
            assert number != UNKNOWN_CALL, f"{name} is no system call"
            assert library.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, len(conditions), array) == 0, name

    def load() -> None:
        assert library.seccomp_load(context) == 0

    return load
