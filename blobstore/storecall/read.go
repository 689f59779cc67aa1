package storecall

// Read is a request for the bytes [Offset, Offset+Length) of an object.
type Read struct {
	Key            string
	Offset, Length int64

	// Flow is an id from the link's NewFlow. On a full link, the reads of one flow are admitted in order, and together
	// get the share that a single one would. 0: the read has a flow of its own.
	Flow uint64

	// Seen, unless nil, gets all data received so far whenever more arrives. The caller can then check it while it is in
	// the CPU's caches. Seen runs on the caller's goroutine. A retried request starts over in a new buffer. Some stores
	// never call Seen, nor does a hedged request or a read in pieces, so the result may be a buffer that Seen never got.
	Seen func(data []byte)
}
