"""Starts and halts the threads that `scout_kernels` explains.

A scout stays in machine code, even to sleep, so it never asks for Python's global lock.
"""

import ctypes
from contextlib import suppress
from functools import cached_property
from threading import Thread

from malachi_model.checker.search.compiled import scout_kernels as s
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.memory import Block
from malachi_model.checker.search.compiled.tree_tables import Trees, Workspace
from malachi_model.checker.support.processes import spare_cores

PAUSE = 500
"""The microseconds after which one of the scouts looks for work again."""


class Scouts:
    """The scouts of one pass, whose reports are of no use to another."""

    def __init__(self, trees: Trees, jobs: int) -> None:
        self._trees, self._jobs = trees, jobs
        self._team: Block | None = None
        self._workspaces: list[Workspace] = []
        self._threads: list[Thread] = []

    @cached_property
    def _count(self) -> int:
        return min(self._jobs - 1, spare_cores())

    def start(self) -> None:
        """Let the scouts work, unless they do. They halt before any memory of the trees moves."""
        trees = self._trees
        if self._threads or not (self._count > 0 and trees.is_compiled):
            return
        trees.before_moving = self.halt
        # The search can do without those for which the system has no room.
        with suppress(MemoryError, RuntimeError):
            self._team = self._team or self._new_team()
            self._team.view[s.IS_HALTED] = False
            trees.fields[k.TEAM] = self._team.address
            for workspace in self._workspaces:
                workspace.copy_context(trees.fields)
                self._threads.append(Thread(target=self._scout, args=[workspace], daemon=True))
                self._threads[-1].start()

    def _scout(self, workspace: Workspace) -> None:
        self._trees.kernels.scout(workspace.address)

    def _new_team(self) -> Block:
        trees = self._trees
        self._workspaces = [Workspace(trees.register_bytes) for _ in range(self._count)]
        team = Block(s.TEAM_WORDS + s.FARTHEST * s.SHEET_WORDS)
        team.view[s.LEADER] = trees.workspace.address
        team.view[s.SLEEP] = ctypes.cast(ctypes.CDLL(None).usleep, ctypes.c_void_p).value or 0
        team.view[s.PAUSE] = PAUSE * self._count
        return team

    def halt(self) -> None:
        """Wait until no scout works. Their reports stay."""
        if self._team is not None:
            self._team.view[s.IS_HALTED] = True
        for thread in self._threads:
            if thread.is_alive():
                thread.join()
        self._threads = []

    def close(self) -> None:
        """Let the leader go on alone."""
        self.halt()
        self._trees.fields[k.TEAM], self._trees.before_moving = 0, None
