package config

import (
	"time"

	"github.com/wpd-io/wpd/segment/journal"
)

func (s *Settings) journalGroup() group {
	n := &s.Node
	n.JournalCopies = 3
	return group{"Journals", "Logs with durability `journal` are acknowledged from the nodes' disks or from fast buckets, before their entries are in the bucket.", []*setting{
		{key: "journal_dir", value: text(&n.JournalDir, "dir", "a directory; it is made if it is not there"), unset: "journal in the data directory",
			help: "Directory for the journals, best on a disk with fast syncs. It holds acknowledged entries: move its content along if you change it, and never restore it from a copy."},
		{key: "journal_copies", value: count(&n.JournalCopies, 1, 3),
			help: "Number of nodes that keep a journal of what this node writes: 3, of which two must sync an entry, or 1 for a single node. With 1, the loss of the disk loses the entries that are not yet uploaded. It has no effect with `journal_buckets`, where each bucket keeps a journal."},
		{key: "journal_size", value: sizeOrDefault(&n.JournalBytes, journal.MaxBytesMin, journal.MaxBytesMax), unset: "256MiB",
			help: "Maximum size of one journal's file. A node keeps its own journal and about two of other nodes. A file grows only as far as needed. When two of a writer's journals are full, its appends wait for the bucket. 0: the default."},
		{key: "journal_buckets", value: bucketsValue{&n.JournalBuckets}, unset: "none", show: redactAll,
			help: "One to three fast buckets, in different zones, that keep the journals in place of the nodes' disks. A majority of them must store an entry. They also serve a stateless node. Set it alike at all nodes. A relative directory must exist or begin with `./`; see [journals.md](../operations/journals.md#journals-in-buckets)."},
		{key: "upload_interval", value: duration(&n.Log.UploadInterval, time.Millisecond, 10*time.Minute),
			help: "Longest time before the upload of an entry that was acknowledged from journals begins. Longer means fewer requests, and more entries that rest on the journals alone."},
	}}
}
