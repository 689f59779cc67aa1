"""A stream of responses that outlives its calls."""

import math
import time
from collections.abc import Callable
from typing import Generic

from . import _process
from ._errors import Failure
from ._method import Method, Request, Response
from ._nodes import Nodes, Retry
from ._runtime import Stream


class Download(Generic[Request, Response]):
    """After a broken call, it makes another with a new request. So that request must say how far the caller has got."""

    def __init__(
        self, nodes: Nodes, what: str, method: Method[Request, Response], request: Callable[[], Request], *, patient: bool = False
    ) -> None:
        self._retry = Retry(nodes, what)
        self._method = method
        self._request = request
        self._patient = patient  # it outlasts any outage
        self.stream: Stream[Response] | None = None
        self.awaits_transactions = False  # so a node may rightly be silent for long
        self.responses = 0  # of the present call

    async def receive(self) -> Response | None:
        """Returns None once it is closed, or when a call ends with OK. After that, or after an error, it makes a new call."""
        since = math.inf if self._patient else time.monotonic()
        while not self._retry.abandoned:
            stream = self.stream
            try:
                if stream is None or _process.forked:  # in a fork, open() raises
                    self.stream = await self._retry.open(self._method, self._request().SerializeToString())
                    self.responses = 0
                    continue  # close() may have missed it
                with self._retry.probe(stream) if self.awaits_transactions else self._retry.limit(stream, since):
                    response = await stream.receive()
            except Failure as failure:
                if stream is self.stream:  # otherwise hang_up() has caused it
                    self.hang_up()
                    await self._retry.failed(failure, patient=self._patient)
                continue
            except BaseException:
                self.hang_up()
                raise
            if response is None:
                break
            self.responses += 1
            # A call that always breaks after its first response gets no further, and a follower may get no other for long.
            if self.responses > 1 or self._patient:
                self._retry.progress()
            return response
        self.hang_up()
        return None

    def hang_up(self) -> None:
        """Ends the present call."""
        stream = self.stream
        self.stream = None
        if stream:
            stream.close()

    def close(self) -> None:
        self._retry.abandoned = True
        self.hang_up()
