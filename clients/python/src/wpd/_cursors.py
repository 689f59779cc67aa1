"""The cursors of one log."""

import threading
import weakref

from ._errors import NotFoundError, refusal
from ._generated import calls, pb
from ._log_reader import Reader
from ._nodes import Nodes


class Cursors:
    """A commit needs the epoch under which its reader has opened the cursor, and that reader's positions carry it.

    For a commit that does not name its reader so, it remembers the readers of its Log.
    """

    def __init__(self, nodes: Nodes, log_name: str, log_id: int) -> None:
        self._nodes = nodes
        self._log_name = log_name
        self._log_id = log_id
        self._lock = threading.Lock()  # never held across an await
        self._newest: dict[str, int] = {}  # the epoch of each cursor's newest reader
        self._readers: weakref.WeakKeyDictionary[Reader, tuple[str, int]] = weakref.WeakKeyDictionary()

    def _what(self, action: str, name: str) -> str:
        return f"{action} cursor {name!r} of log {self._log_name!r}"

    async def open(self, name: str, start: pb.CursorStart, reader: Reader) -> pb.Cursor:
        """Fences the cursor's earlier readers. A new cursor is created at start."""
        cursor = await self._open(name, start)
        with self._lock:
            self._newest[name] = cursor.epoch
            self._readers[reader] = (name, cursor.epoch)
        return cursor

    async def _open(self, name: str, start: pb.CursorStart) -> pb.Cursor:
        request = pb.OpenCursorRequest(log_id=self._log_id, name=name, start=start)
        return (await self._nodes.ask(self._what("open", name), calls.OPEN_CURSOR, request)).cursor

    async def get(self, name: str) -> pb.Cursor:
        request = pb.GetCursorRequest(log_id=self._log_id, name=name)
        return (await self._nodes.ask(self._what("get", name), calls.GET_CURSOR, request)).cursor

    async def commit(self, name: str, lsn: int, incarnation: int, opening: tuple[str, int] | None) -> None:
        """opening has the name and the epoch of the cursor whose reader gave the LSN, if that is known."""
        epoch = opening[1] if opening and opening[0] == name else await self._implied_epoch(name)
        request = pb.CommitCursorRequest(log_id=self._log_id, name=name, epoch=epoch, next_lsn=lsn, incarnation=incarnation)
        await self._nodes.change(self._what("commit", name), calls.COMMIT_CURSOR, request)

    async def _implied_epoch(self, name: str) -> int:
        with self._lock:
            newest = self._newest.get(name)
            reading = {epoch for reader, (cursor, epoch) in self._readers.items() if cursor == name and reader._download.stream}
        if reading - {newest}:
            problem = "a fenced reader of this Log still reads, and the commit may be its own: pass the position of the reader"
            raise refusal("FENCED", f"{self._what('commit', name)}: {problem}")
        if newest is not None:
            return newest
        try:
            return (await self.get(name)).epoch  # to open the cursor would fence its reader
        except NotFoundError:
            return (await self._open(name, pb.CursorStart(from_=pb.READ_FROM_EARLIEST))).epoch

    async def delete(self, name: str) -> None:
        request = pb.DeleteCursorRequest(log_id=self._log_id, name=name)
        await self._nodes.remove(self._what("delete", name), calls.DELETE_CURSOR, request)
        self._newest.pop(name, None)
