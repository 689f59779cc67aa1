// Package keys is what the data path knows of encryption keys: their ids, the Store that
// holds them, and its errors. It depends on the standard library only. The Store of a
// node is in the packages below.
package keys

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
)

// Size is the length of every key, in bytes.
const Size = 32

// StoreObject is the object that identifies a key store. The bucket that uses the store has a copy.
const StoreObject = "key-store.json"

// InUsePrefix, followed by an ID, names an object in the cluster's bucket. That records a later cluster key
// with which the cluster encrypts. Backups copy these objects.
const InUsePrefix = "cluster-keys/"

// None of these errors says anything about stored entries: they are readable again once
// the key is back. Only ErrErased is final.
var (
	// ErrNoStore: the node or command was given no key store.
	ErrNoStore = errors.New("no key store is configured")
	// ErrUnreachable: the key store or the key service did not answer, or refused the request.
	ErrUnreachable = errors.New("the key store is unreachable")
	// ErrWrongMaster: the master key does not unwrap the cluster key.
	ErrWrongMaster = errors.New("wrong master key")
	// ErrMissing: the key store answered, and has no usable key of that id.
	ErrMissing = errors.New("the key is missing")
	// ErrNotOwner: the key store belongs to another cluster, of which this one may be a copy.
	ErrNotOwner = errors.New("this cluster may not change the key store")
	// ErrErased: the key was destroyed on purpose. It is ErrMissing too.
	ErrErased error = erased{}
)

type erased struct{}

func (erased) Error() string { return "the key was erased" }
func (erased) Unwrap() error { return ErrMissing }

// Store holds the keys of logs. Its methods may be called concurrently.
type Store interface {
	// Create stores a new key durably. The name of the log only labels it for operators.
	Create(ctx context.Context, log string) (ID, error)
	// Cached returns the key if that takes no waiting, and otherwise nil.
	Cached(id ID) *Key
	// Key returns the key. It may wait for the key store.
	Key(ctx context.Context, id ID) (*Key, error)
	// Destroy erases the key for good. It succeeds if the key is gone already.
	Destroy(ctx context.Context, id ID) error
}

// Owned is a Store that only one cluster may change.
type Owned interface {
	// CheckOwner returns the error with which Destroy would refuse now, such as ErrNotOwner.
	CheckOwner(ctx context.Context) error
}

// Eraser destroys the keys of deleted logs.
type Eraser interface {
	// EraseKey destroys a key. It succeeds if the key is gone already. Its errors are those of
	// wal/api: ErrInvalid (a log needs the key), ErrKey, ErrUnavailable, ErrUncertain.
	EraseKey(ctx context.Context, id ID) error
}

// ID names a key. It is random, because a key is stored before its log has an id. The zero ID means no key.
type ID [16]byte

// NewID returns a random ID.
func NewID() (id ID) {
	rand.Read(id[:])
	return id
}

// IsZero reports whether the id names no key.
func (id ID) IsZero() bool { return id == ID{} }

// String returns the id as 32 hexadecimal digits.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseID(string(text))
	return err
}

// ParseID parses what ID.String returns.
func ParseID(s string) (ID, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(ID{}) {
		return ID{}, errors.New("a key id has 32 hexadecimal digits")
	}
	return ID(b), nil
}

// Key is the key of one log. A Store returns the same Key until it drops it.
type Key struct {
	id      ID
	secret  *[Size]byte // a pointer, so that printing a struct that holds a Key shows an address
	later   []version
	writing Version
	dropped atomic.Bool
	used    atomic.Bool
}

// NewKey is for implementations of Store, and for tests that need a fixed key.
func NewKey(id ID, secret [Size]byte) *Key {
	return &Key{id: id, secret: &secret}
}

// ID returns the key's id.
func (k *Key) ID() ID { return k.id }

// Secret returns the key's bytes, which are its version 0. The caller must not change them.
func (k *Key) Secret() []byte { return k.secret[:] }

// Dropped reports whether the Store has let go of the key, which may have been erased. A caller that
// keeps a Key checks this before each use, and asks the Store again.
func (k *Key) Dropped() bool {
	NoteUse(k)
	return k.dropped.Load()
}

// NoteUse is for implementations of Store.
func NoteUse(k *Key) {
	if !k.used.Load() { // most calls need not write
		k.used.Store(true)
	}
}

// WasUsed is for implementations of Store. It reports whether NoteUse or Dropped was called since its own last call.
func WasUsed(k *Key) bool { return k.used.Swap(false) }

// Drop is for implementations of Store.
func (k *Key) Drop() { k.dropped.Store(true) }

// Format keeps the secret out of messages, whatever the verb.
func (k *Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "key "+k.id.String()) }

// None is the Store of a node without a key store. Every call fails with ErrNoStore.
var None Store = none{}

type none struct{}

// ErrNoFlags is ErrNoStore with the settings that it takes.
var ErrNoFlags = fmt.Errorf("%w: encrypted logs need --key-store, and --master-key-file or --master-key-url", ErrNoStore)

func (none) Create(context.Context, string) (ID, error) { return ID{}, ErrNoFlags }
func (none) Cached(ID) *Key                             { return nil }
func (none) Key(context.Context, ID) (*Key, error)      { return nil, ErrNoFlags }
func (none) Destroy(context.Context, ID) error          { return ErrNoFlags }
