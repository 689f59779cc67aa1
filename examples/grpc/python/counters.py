"""Counts lines by their first word, with a primary and replicas on one wpd log. See ../README.md."""

import dataclasses
import itertools
import json
import queue
import sys
import threading
import time

import wpd

SNAPSHOT_EVERY = 1000  # entries
UNAPPLIED_MAX = 1000  # lines
EXIT_FENCED = 4

# A line with its receipt, the error that has ended the writer, or None at the end of the input.
Event = tuple[bytes, wpd.Receipt] | wpd.WpdError | None


class Counters:
    """The state that results from the log's entries before position."""

    def __init__(self, log: wpd.Log) -> None:
        self.log = log
        self.counts: dict[str, int] = {}
        self.position = wpd.Position(log.id, next_lsn=1, incarnation=0)
        self.snapshot_lsn = 1

    def apply(self, event: str, lsn: int, data: bytes) -> None:
        word = data.decode(errors="replace").partition(" ")[0]
        self.counts[word] = self.counts.get(word, 0) + 1
        self.position = dataclasses.replace(self.position, next_lsn=lsn + 1)
        print(f"{event} {lsn} {word} {self.counts[word]}", flush=True)

    def restore(self) -> None:
        with self.log.read_snapshot() as snapshot:
            self.counts = json.loads(snapshot.read()) if snapshot.exists else {}
        self.position = snapshot.position
        self.snapshot_lsn = self.position.next_lsn
        print(f"restored {self.snapshot_lsn}", flush=True)

    def load(self, *, follow: bool) -> None:
        """Restores the newest snapshot, and applies all entries after it."""
        while True:
            try:
                self.restore()
                for entry in self.log.read(self.position, follow=follow):
                    self.apply("applied", entry.lsn, entry.data)
                return
            except (wpd.TrimmedError, wpd.UnavailableError) as error:
                print(f"restoring again: {error}", file=sys.stderr)
                time.sleep(0.2)

    def save_if_due(self, writer: wpd.Writer) -> None:
        if self.position.next_lsn < self.snapshot_lsn + SNAPSHOT_EVERY:
            return
        self.snapshot_lsn = self.position.next_lsn
        try:
            # The log keeps two snapshots, so the trim spares replicas that are slightly behind.
            self.log.save_snapshot(json.dumps(self.counts).encode(), self.position, writer=writer, trim=True)
        except wpd.WpdError as error:  # the next snapshot replaces it
            print(error, file=sys.stderr)


def submit_input(writer: wpd.Writer, events: queue.Queue[Event]) -> None:
    try:
        with open(0, "rb", closefd=False) as lines:  # a thread that waits in sys.stdin would abort the exit
            for line in lines:
                data = line.removesuffix(b"\n")
                events.put((data, writer.submit(data)))
        events.put(None)
    except wpd.WpdError as error:
        events.put(error)
    except ValueError as error:  # the line is too long for any log
        events.put(wpd.WpdError(error))


def watch(writer: wpd.Writer, events: queue.Queue[Event]) -> None:
    """Tells a primary without input that its writer has ended, for example by a fence."""
    try:
        writer.wait_closed()
    except wpd.WpdError as error:
        events.put(error)


def run_primary(log: wpd.Log, term: int) -> None:
    # The writer comes first: it fences all others, so no entry can arrive after the state is loaded.
    with log.writer(term=term, stop_on_error=True) as writer:
        counters = Counters(log)
        counters.load(follow=False)
        print("ready", flush=True)
        events: queue.Queue[Event] = queue.Queue(UNAPPLIED_MAX)
        for work in submit_input, watch:
            threading.Thread(target=work, args=(writer, events), daemon=True).start()
        for number in itertools.count(1):
            event = events.get()
            if event is None:
                return
            if isinstance(event, wpd.WpdError):
                raise event
            data, receipt = event
            try:
                counters.apply("acked", receipt.result(), data)
            except wpd.RefusedError as error:
                if not isinstance(error, wpd.FencedError):
                    print(f"refused {number}", flush=True)
                raise
            counters.save_if_due(writer)


def main() -> None:
    match sys.argv[1:]:
        case [addresses, name, "primary", term] if term.isdecimal():
            with wpd.connect(addresses) as client:
                run_primary(client.create_log(name, exist_ok=True), int(term))
        case [addresses, name, "replica"]:
            with wpd.connect(addresses) as client:
                Counters(client.open_log(name)).load(follow=True)
        case _:
            sys.exit("usage: run ADDRESS[,ADDRESS...] LOG (primary TERM | replica)")


if __name__ == "__main__":
    try:
        main()
    except wpd.WpdError as failure:
        print(failure, file=sys.stderr)
        # An append whose outcome a fence has left unknown has that fence as its cause.
        fenced = isinstance(failure, wpd.FencedError) or isinstance(failure.__cause__, wpd.FencedError)
        sys.exit(EXIT_FENCED if fenced else 1)
