package keys

import "context"

// Copies is a Store that remembers from which keys' entries a key's log was made. A restore encrypts entries
// again, and so does the cleaning of a fork, so destroying one key leaves them readable under another.
// The record outlasts logs, keys and the metadata.
type Copies interface {
	// RecordCopy notes that entries under the sources may be stored under a new key too. A source may be of another store.
	RecordCopy(ctx context.Context, id ID, sources []ID) error
	// Sources returns those that RecordCopy was given for a key.
	Sources(ctx context.Context, id ID) ([]ID, error)
	// OtherKeys returns the keys that are not erased, and that any series of copies connects with id or with one of known.
	// It includes those of known. After an error it returns the keys that it has found so far.
	OtherKeys(ctx context.Context, id ID, known ...ID) ([]Other, error)
}

// SourcesMax bounds the sources of one key.
const SourcesMax = 128

// Other is a key that may read entries which another key reads too.
type Other struct {
	ID      ID     `json:"id"`
	Log     string `json:"created_for,omitempty"`
	Foreign bool   `json:"in_other_key_store"`
	// A Store does not know these two.
	InUse  bool   `json:"in_use"`            // a log needs it, so it cannot be erased alone
	UsedBy string `json:"used_by,omitempty"` // one such log
}
