package decoder

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Log is a log as the bucket tells of it.
type Log struct {
	ID          uint64
	Name        string  // empty if all that told it is lost
	First, Next uint64  // its first LSN that was not trimmed, and the one after its last
	Entries     []Entry // from First on, in order
	Lost        []Range // that are nowhere any more, in order
}

// Range is a range of LSNs, half-open.
type Range struct{ From, To uint64 }

// Read reads all logs of a bucket, by id. A deleted log is left out if the newest checkpoint
// knows of the deletion. keys are those of the bucket's objects, in any order, and get returns
// one. What a gap stands for is lost. Any other damage is an error that names the object, unless
// the other checkpoint or the other copy of an index makes up for it.
//
// If nodes run meanwhile, the caller must list checkpoints first, then indexes, then chains. It
// must also make the staleness check afterwards, whatever the result. Read does not apply the records of
// a stateless node, so it misses a deletion or a trim that no checkpoint has yet.
func Read(keys []string, get func(key string) ([]byte, error)) ([]*Log, error) {
	return ReadWithKeys(keys, get, nil)
}

// ReadWithKeys is Read, and decrypts the entries whose key it is given. secrets may be nil.
func ReadWithKeys(keys []string, get func(key string) ([]byte, error), secrets Keys) ([]*Log, error) {
	b := &bucket{get: get, secrets: secrets, chains: make(map[uint64]*chain), stays: make(map[uint64]*stay)}
	if err := b.cluster(); err != nil {
		return nil, err
	}
	for _, key := range keys {
		if err := attempt(func() { b.sort(key) }); err != nil {
			return nil, fmt.Errorf("key %q: %w", key, err)
		}
	}
	var err error
	if b.base, err = b.loadCheckpoint(); err != nil {
		return nil, err
	}
	if b.chains[guardEpoch] != nil && len(b.manifests) == 0 {
		return nil, fmt.Errorf("checkpoints/: %w: the bucket has the guard, and no checkpoint", ErrDamaged)
	}
	delete(b.chains, guardEpoch)
	for epoch, record := range b.base.chains {
		b.chain(epoch).chainRecord = *record
	}
	for _, epoch := range sorted(b.chains) {
		if err := b.chains[epoch].read(b); err != nil {
			return nil, err
		}
	}
	var logs []*Log
	err = attempt(func() { logs = b.logs() })
	return logs, err
}

// guardEpoch is that of the guard. No chain has it.
const guardEpoch = 0

type bucket struct {
	get     func(key string) ([]byte, error)
	secrets Keys
	id      [16]byte
	chains  map[uint64]*chain // by epoch
	stays   map[uint64]*stay  // by attachment

	manifests []string    // keys
	base      *checkpoint // that reading starts from
}

// cluster finds out whose the bucket is.
func (b *bucket) cluster() error {
	const key = "cluster.json"
	body, err := b.get(key)
	if err != nil {
		return fmt.Errorf("read %s: %w", key, err)
	}
	var c struct {
		Version   int
		Cluster   string
		Stateless bool
	}
	if err := json.Unmarshal(body, &c); err != nil {
		return fmt.Errorf("%s: %w: %w", key, ErrDamaged, err)
	}
	id, err := hex.DecodeString(c.Cluster)
	known := c.Version == 1 || c.Version == 2 && c.Stateless
	if err != nil || len(id) != len(b.id) || !known {
		return fmt.Errorf("%s: %w: cluster %q, version %d", key, ErrDamaged, c.Cluster, c.Version)
	}
	b.id = [16]byte(id)
	return nil
}

// sort puts a key where it belongs. Packs and the parts of indexes and checkpoints are found through
// what names them, and other keys tell nothing of logs.
func (b *bucket) sort(key string) {
	part := strings.Split(key, "/")
	if part[0] == "checkpoints" {
		incarnation, index, _ := strings.Cut(strings.TrimPrefix(key, "checkpoints/"), "-")
		must(number(incarnation) > 0 && number(index) > 0, "a checkpoint of nothing")
		b.manifests = append(b.manifests, key)
	}
	if part[0] != "chains" && part[0] != "index" {
		return
	}
	must(len(part) == 3, "%d parts", len(part))
	c := b.chain(number(part[1]))
	if part[0] == "chains" {
		c.keys[number(part[2])] = key
		return
	}
	if strings.HasPrefix(part[2], "part-") {
		return
	}
	x := strings.Split(part[2], "-")
	must(len(x) == 3, "%d parts of an index's", len(x))
	c.indexes = append(c.indexes, indexKey{key: key, from: number(x[0]), to: number(x[1]), sum: x[2]})
}

func (b *bucket) chain(epoch uint64) *chain {
	if b.chains[epoch] == nil {
		b.chains[epoch] = &chain{epoch: epoch, keys: make(map[uint64]string), gaps: make(map[uint64]bool), held: make(map[uint64]map[uint64]Row)}
	}
	return b.chains[epoch]
}

// number reads one as keys have them.
func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 16, 64)
	must(err == nil && fmt.Sprintf("%016x", n) == s, "%q is no number", s)
	return n
}

// use reads and decodes an object, makes sure that it belongs here, and hands it on.
// What is damaged, or not as it must be, is an error that names it.
func (b *bucket) use(key string, epoch, n uint64, f func(o *Object, body []byte)) error {
	body, err := b.get(key)
	if err != nil {
		return fmt.Errorf("read %s: %w", key, err)
	}
	o, err := DecodeWithKeys(body, b.secrets)
	if err == nil {
		err = attempt(func() {
			must(o.Cluster == b.id && o.Epoch == epoch && o.N == n, "it is object %d of chain %d of cluster %x", o.N, o.Epoch, o.Cluster)
			f(o, body)
		})
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

func sorted[T any](m map[uint64]T) []uint64 {
	keys := make([]uint64, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
