package wpd

import (
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

const (
	// lingerMin and lingerMax bound the adaptive linger: how long an entry waits for others to
	// join its batch while earlier batches are in flight. With nothing in flight an entry is sent
	// at once.
	lingerMin = time.Millisecond
	lingerMax = 100 * time.Millisecond
	// The adaptive linger is a share of the usual time to an acknowledgement. The share grows from
	// lingerShareMin to lingerShareMax as the bytes that all writers of the client have in flight
	// approach heavyLoadBytes.
	lingerShareMin = 1.0 / 8
	lingerShareMax = 1.0 / 2
	heavyLoadBytes = 32 << 20
	// lingerAdaptive stands for a Linger option that was not given.
	lingerAdaptive = -time.Second
	// inFlightBytesDefault is enough for 470 MB/s when an acknowledgement takes 200 ms, as that of a
	// full fragment does on a cloud's store. It leaves other logs a part of a node's buffer (96 MiB).
	inFlightBytesDefault = 90 << 20
	// clientBytes bounds the bytes in flight of all writers of a client, unless one was given a higher
	// limit. By default a node buffers less, so this only delays appends that the node would delay anyway.
	clientBytes = 128 << 20
)

// A WriterOption changes how a Writer works.
type WriterOption func(*writerOptions)

type writerOptions struct {
	exclusive bool
	term      uint64
	name      string
	linger    time.Duration
	inFlight  int
	codec     Codec

	stopOnError     bool
	continueOnError bool

	generation Generation // of the exclusive writer whose chunks this writer appends; 0: none
}

// Exclusive makes the writer the only one of its log. All earlier writers are fenced and get a
// *FencedError, and so does this one when the next exclusive writer is opened. The log refuses
// ordinary writers until Log.ReleaseExclusive, even after Close.
func Exclusive() WriterOption { return func(o *writerOptions) { o.exclusive = true } }

// ExclusiveAt is like Exclusive, but for a writer with a term of its own, such as a database's
// epoch. If the log has seen a higher term, opening fails with a *FencedError and fences no writer.
// Among writers with equal terms, the last to open wins. A log's term never decreases, not even
// after ReleaseExclusive or a recovery, and Exclusive counts as term 0.
func ExclusiveAt(term uint32) WriterOption { return ExclusiveAt64(uint64(term)) }

// ExclusiveAt64 is like ExclusiveAt, but takes a 64-bit term, such as Raft's. Both set the same term of the
// log, which is LogInfo.Term.
func ExclusiveAt64(term uint64) WriterOption {
	return func(o *writerOptions) { o.exclusive, o.term = true, term }
}

// ProducerID names the producer, with at most 255 bytes. Until it expires or is deleted, the log
// remembers how many entries the producer has stored (Writer.Stored), so a program can resume exactly there after
// a restart. Opening a name again fences the writer that had it. The empty name means none.
//
// A named writer stops at its first refused append, as with StopOnError, because Stored would otherwise point
// past the missing entry. It goes on after a failed condition, and after a refused atomic append.
func ProducerID(name string) WriterOption { return func(o *writerOptions) { o.name = name } }

// Linger bounds how long an entry waits for others to share its batch while earlier batches are in
// flight. The default is an eighth of the usual time to an acknowledgement. It grows to a half as
// the client's writers approach 32 MiB in flight, and stays between 1 and 100 ms. With nothing in
// flight an entry is sent at once. 0 means never to wait.
//
// The default has one exception, for a writer that uses much of an InFlight of at most 128 KiB while the
// client has 16 MiB in flight. Its batch waits until it holds half of InFlight, or the earlier ones are acknowledged.
func Linger(d time.Duration) WriterOption { return func(o *writerOptions) { o.linger = max(0, d) } }

// InFlight bounds the bytes of the writer's entries that have no outcome yet. An entry counts as
// at least 64 bytes. At the limit, appends wait. An append that is larger than the limit proceeds
// once nothing else is in flight. The default, also for 0, is 90 MiB. All writers of a client
// together are limited to 128 MiB, or to the highest InFlight that one of them was opened with. A reserve of
// 16 MiB beyond that serves logs with little in flight, so that they do not wait for the others.
//
// Throughput is at most these bytes divided by the time to an acknowledgement. A writer sends at
// most 256 batches at once, each of up to 1,000 entries and 4 MiB.
// Further entries only wait in the writer.
func InFlight(bytes int) WriterOption { return func(o *writerOptions) { o.inFlight = bytes } }

// Compress compresses the batches where that makes them smaller. With CodecNone, the
// default, the compression.type of the log's topic decides, as it is when the writer is opened.
func Compress(c Codec) WriterOption { return func(o *writerOptions) { o.codec = c } }

// An AppendOption changes how one append works.
type AppendOption func(*appendOptions)

type appendOptions struct {
	conditional  bool
	ifTail       LSN
	endsValue    bool // the entry is the final one of a large value
	awaitsChunks bool // and is not sent yet: see AppendValueAsync
}

// IfTail stores the entries only if the first of them gets this LSN, and refuses them with a
// *TailError otherwise. IfTail(1) requires an empty log; IfTail(0) fails with ErrInvalid. After a
// read, pass Reader.Position: the LSN after the last entry may be taken by a transaction's marker
// or aborted entries, which readers never see. To pipeline conditional batches, see
// Writer.AppendBatchAsync.
func IfTail(lsn LSN) AppendOption {
	return func(o *appendOptions) { o.conditional, o.ifTail = true, lsn }
}

// A ReadOption changes what a read returns.
type ReadOption func(*api.ReaderOptions)

// To ends the read before this LSN. 0 means no limit. Any read ends at the durable tail, too, unless
// it follows. In a compacted log, a read that ends before LogInfo.Cleaning.To lacks the keys that
// have a newer value after its end: see ReplacedValuesError.
func To(lsn LSN) ReadOption { return func(o *api.ReaderOptions) { o.Request.To = lsn } }

// Until ends the read before the first entry that was appended at t or later. A read that follows
// ends once the service's clock has reached t and all earlier entries are returned. The zero time
// means no limit. For compacted logs, see To.
func Until(t time.Time) ReadOption {
	return func(o *api.ReaderOptions) {
		o.Request.Until = 0
		if !t.IsZero() {
			o.Request.Until = max(microsOf(t), 1) // 0 would mean no end
		}
	}
}

// Limit ends the read after n entries. 0 means no limit.
func Limit(n uint64) ReadOption { return func(o *api.ReaderOptions) { o.Request.Limit = n } }

// Follow waits at the durable tail, and returns new entries as they become durable. The read ends
// after the last entry of a closed log.
func Follow() ReadOption { return func(o *api.ReaderOptions) { o.Request.Follow = true } }

// AtLeast waits until the entry at this LSN is durable and visible. Pass the LSN of an append to
// read your own writes. 0 means not to wait.
func AtLeast(lsn LSN) ReadOption {
	return func(o *api.ReaderOptions) { o.Request.Level.AtLeast = lsn }
}

// AllowStale accepts what the node knows, which may lack acknowledged entries. The read needs no
// confirmation, and ends with a warning before an open transaction.
//
// Without it, a read or a tail has every entry that was acknowledged before the call, or fails. That
// default is Linearizable with three differences. A read that ends below the tail that the node knows
// needs no confirmation. A read fails with an *OpenTransactionError after it has waited 20 s for open
// transactions. And a read-only instance may lack the entries of the last second. Follow, AtLeast and
// MaxLag replace the default.
func AllowStale() ReadOption {
	return func(o *api.ReaderOptions) {
		o.AllowStale = true
		o.Request.Level.Linearizable = false
	}
}

// Linearizable makes a read see every entry that was acknowledged to any client before the call,
// and a later linearizable call never sees less. The log's writer must confirm the tail. If it is
// unreachable and not replaced within some seconds, the call fails with ErrUnavailable. Without
// Follow, a read ends at the tail that the log had when the read began. If transactions were open
// then, it waits for them, and its Position moves past their markers, unless a later entry comes
// first.
func Linearizable() ReadOption {
	return func(o *api.ReaderOptions) {
		o.AllowStale = false
		o.Request.Level.Linearizable = true
	}
}

// MaxLag refuses answers that may be older than d, with ErrUnavailable. 0
// means any age.
func MaxLag(d time.Duration) ReadOption {
	return func(o *api.ReaderOptions) { o.Request.Level.MaxLag = d }
}

// makeReadOptions adds the default level. A follower gets every entry in the end, and so needs none.
func makeReadOptions(opts []ReadOption) api.ReaderOptions {
	o := makeOptions(opts)
	if !o.AllowStale && !o.Request.Follow {
		o.Request.Level = api.OrDefaultLevel(o.Request.Level)
	}
	return o
}

// onlyFreshness reports whether the options say nothing but how fresh the answer must be.
func onlyFreshness(o api.ReaderOptions) bool {
	return o == api.ReaderOptions{Request: api.ReadRequest{Level: o.Request.Level}, AllowStale: o.AllowStale}
}

func makeOptions[O any, F ~func(*O)](opts []F) O {
	var o O
	if w, ok := any(&o).(*writerOptions); ok {
		*w = writerOptions{linger: lingerAdaptive}
	}
	for _, set := range opts {
		set(&o)
	}
	return o
}
