package compat

// Kafka is what a release acknowledged to Kafka clients.
type Kafka struct {
	Topics []Topic // all that were created as topics and still exist
	Groups []Group
	// Batch is the last batch of an idempotent producer, as it was sent. It is the first
	// record of the topic "idempotent".
	Batch []byte
}

// Topic is a topic with its records.
type Topic struct {
	Name       string
	Settings   map[string]string // those that were set
	Partitions [][]Record        // from the first record that is not trimmed
	Gaps       bool              // markers and aborted records take offsets too
	Mirrored   bool              // it is a mirror's copy, and is not promoted
	ID         [16]byte          // Kafka's topic id; zero unless the topic was restored from the trash
}

// Record is a record as a consumer must get it. A nil slice is a null.
type Record struct {
	Offset, Millis int64
	Key, Value     []byte
	Headers        []Header
	Codec          uint8
}

// Header is a header of a Record.
type Header struct {
	Key   string
	Value []byte
}

// Group is a consumer group with one committed offset, in partition 1 of a topic.
type Group struct {
	Name, Topic, Metadata string
	Offset                int64
	// Member is a member that had not left when the nodes were killed, or empty.
	Member      string
	Generation  int32
	Incremental bool // the member uses KIP-848, and Generation is its epoch
}
