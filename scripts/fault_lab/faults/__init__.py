"""The faults. Each is a function that injects the fault, lets it last, and lifts it. The first line of its docstring describes it."""

from collections.abc import Callable

from ..rounds import Round
from . import all_nodes, copies, damage, devices, full_disks, links, mistakes, moves, processes, queues, resources, several_disks, store

Fault = Callable[[Round], None]

MODULES = (processes, links, devices, damage, full_disks, resources, moves, store, mistakes, copies, several_disks, all_nodes, queues)

FAULTS: dict[str, Fault] = {fault.__name__.replace("_", "-"): fault for module in MODULES for fault in module.FAULTS}
