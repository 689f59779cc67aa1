"""A stream of responses that outlives its calls."""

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
        self._runtime = nodes.runtime
        self._retry = Retry(nodes, what)
        self._method = method
        self._request = request
        self._patient = patient
        self._stream: Stream[Response] | None = None
        self._closed = False
        self.responses = 0  # of the present call

    @property
    def calling(self) -> bool:
        return self._stream is not None

    async def receive(self) -> Response | None:
        """Returns None once it is closed, or when a call ends with OK. After that, or after an error, it makes a new call."""
        while not self._closed:
            stream = self._stream
            if stream is None or _process.forked:  # in a fork, node() raises
                stream = self._runtime.download(self._retry.node(), self._method, self._request())
                self._stream = stream
                self.responses = 0
                continue  # close() may have missed it
            try:
                response = await stream.receive()
            except Failure as failure:
                if stream is self._stream:  # otherwise hang_up() has caused it
                    self.hang_up()
                    await self._retry.failed(failure, patient=self._patient)
                continue
            except BaseException:
                self.hang_up()
                raise
            if response is None:
                self.hang_up()
                return None
            self.responses += 1
            # A call that always breaks after its first response gets no further, and a follower may get no other for long.
            if self.responses > 1 or self._patient:
                self._retry.progress()
            return response
        self.hang_up()
        return None

    def hang_up(self) -> None:
        """Ends the present call."""
        stream = self._stream
        self._stream = None
        if stream:
            stream.close()

    def close(self) -> None:
        self._closed = True
        self.hang_up()
