"""The library's errors, and how they follow from a failed call."""

import re
from datetime import timedelta

from . import _checks as check
from ._generated import pb


class WpdError(Exception):
    """The base of all errors but those for a wrong argument, which are TypeError and ValueError."""


class UnavailableError(WpdError):
    """No node has served the call within the client's timeout, or the connection is set up wrongly. The call has changed nothing."""


class UnknownOutcomeError(WpdError):
    """The call may have taken effect, or may still. To repeat an append can store its entries twice."""


class DataLossError(WpdError):
    """The entries from from_lsn to before to_lsn cannot be read. Both are 0 for a damaged snapshot."""

    from_lsn: int = 0
    to_lsn: int = 0
    resume: str = ""
    """For a read of a prefix, the position after the lost entries."""


class RefusedError(WpdError):
    """The call has changed nothing, and never will. The reason is a word such as "LIMIT" or "MISSED_DELETIONS"."""

    reason: str = ""


class NotFoundError(RefusedError):
    """There is no such log, cursor or subscription."""


class ExistsError(RefusedError):
    """A log has that name already."""


class DeletedError(RefusedError):
    """The log was deleted. A new log of the same name is another log."""


class FencedError(RefusedError):
    """A newer writer, or a newer reader of the cursor, has taken over."""


class TailMismatchError(RefusedError):
    """The log's tail is not the expected one, but tail."""

    tail: int = 0


class TrimmedError(RefusedError):
    """The position is trimmed. The log begins at first_lsn."""

    first_lsn: int = 0
    resume: str = ""
    """For a read of a prefix, the position after the trimmed entries."""


class RetryAfter(Exception):
    """A handler of Client.work raises it to get its entry again after a delay of up to 30 days. That counts as a failed attempt."""

    def __init__(self, delay: timedelta, message: str = "the handler has asked for a later attempt") -> None:
        if not timedelta(0) <= check.instance("delay", delay, timedelta) <= timedelta(days=30):
            raise ValueError(f"delay must be from 0 to 30 days, not {delay}")
        super().__init__(delay, message)  # pickle passes these again, for example from a process pool
        self.delay = delay

    def __str__(self) -> str:
        return str(self.args[1])


_REFUSALS: dict[str, type[RefusedError]] = {
    "NOT_FOUND": NotFoundError,
    "EXISTS": ExistsError,
    "DELETED": DeletedError,
    "FENCED": FencedError,
    "TAIL": TailMismatchError,
    "TRIMMED": TrimmedError,
}
_BROKEN_CODES = {"UNAVAILABLE", "UNKNOWN", "INTERNAL", "CANCELLED", "DEADLINE_EXCEEDED"}
# gRPC has no status of its own for a call that it never sent. If these texts change, such a call counts as unknown.
_UNSENT_PREFIXES = ("failed to connect to all addresses", "DNS resolution failed", "errors resolving")
# What to do about a failure whose text matches. Only the text tells these causes apart, and it varies with the TLS library.
_ADVICE = {
    "requires TLS": "pass tls=True, or tls=wpd.TLS(ca=...)",
    "certificate.verify.failed": "pass the authority that has signed the node's certificate as TLS.ca",
    "hostname verification|not in peer certificate": "connect to a name that the node's certificate has, or pass it as TLS.server_name",
    "a stream needs the name of its producer": "upgrade the node, or give the writer a name",
    "wrong.version.number": "if the node has no TLS, leave out tls",
}


def refusal(reason: str, message: str) -> RefusedError:
    error = _REFUSALS.get(reason, RefusedError)(message)
    error.reason = reason
    return error


def outdated_node(what: str) -> RefusedError:
    return refusal("INVALID", f"{what}: the node's release is too old for that; upgrade the node")


def missed_deletions(what: str, where: str) -> RefusedError:
    """Returns the error that a node of 0.8.0 leaves to its clients."""
    advice = "upgrade the node, build the table anew from the earliest entry, or accept that with strict=False"
    return refusal("MISSED_DELETIONS", f"{what}: compaction has removed tombstones {where}, so the read may miss deletions; {advice}")


class Failure(Exception):
    """A call that has ended with another status than OK. It never reaches the user."""

    def __init__(self, code: str, message: str, reason: str = "", detail: pb.Error | None = None) -> None:
        advice = [text for cause, text in _ADVICE.items() if re.search(cause, message, re.IGNORECASE)]
        super().__init__("; ".join([message, *advice]))
        self.code = code
        self.reason = reason.removeprefix("UNSPECIFIED")
        self.detail = detail or pb.Error()
        # The same call may succeed later, or at another node.
        self.broken = code in _BROKEN_CODES or reason in ("MOVED", "ELSEWHERE")
        # The call has failed for lack of a connection.
        self.unsent = code == "UNAVAILABLE" and message.startswith(_UNSENT_PREFIXES)
        # The call may have taken effect.
        self.in_doubt = self.reason in ("", "UNCERTAIN", "MOVED", "STORED") and not self.unsent and code != "UNIMPLEMENTED"

    def to_error(self, what: str) -> WpdError:
        """Returns the error for a failure that is final."""
        message = f"{what}: {self}"
        if self.code == "UNIMPLEMENTED":
            return outdated_node(message)
        if not self.reason:
            return UnavailableError(f"{message} (gRPC status {self.code})")
        if self.reason == "DATA_LOSS":
            if self.detail.resume:  # a read of a prefix has many logs
                message += f" (in log {self.detail.what!r})"
            loss = DataLossError(message)
            loss.from_lsn = self.detail.from_
            loss.to_lsn = self.detail.to
            loss.resume = self.detail.resume
            return loss
        if self.reason == "TRIMMED" and self.detail.resume:
            message += "; strict=False goes on after all trimmed entries"
        error = refusal(self.reason, message)
        if isinstance(error, TailMismatchError):
            error.tail = self.detail.tail
        if isinstance(error, TrimmedError):
            error.first_lsn = self.detail.first
            error.resume = self.detail.resume
        return error


def unknown_outcome(cause: BaseException) -> UnknownOutcomeError:
    error = UnknownOutcomeError(f"the outcome is unknown: {cause}")
    error.__cause__ = cause
    return error
