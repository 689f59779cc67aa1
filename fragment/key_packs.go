package fragment

import (
	"errors"
	"fmt"
	"strings"
)

const packsPrefix = "packs/"

// indexCopies are the last parts of the keys of a compacted index. It is stored twice,
// because the fragments that could rebuild it are deleted.
var indexCopies = [2]string{"index-a", "index-b"}

// PacksPrefix is what the keys of all packs and compacted indexes start with.
func PacksPrefix() string { return packsPrefix }

// PackPrefix is what the keys of a chain's packs and compacted indexes start with.
func PackPrefix(e Epoch) string { return packsPrefix + e.String() + "/" }

// jobPrefix does not end in a slash: a file system would keep an empty directory of every job.
func jobPrefix(e Epoch, j Job) string {
	return fmt.Sprintf("%s%016x-%016x-", PackPrefix(e), j.Incarnation, j.Index)
}

// PackKey is the key of pack n of a compaction. The first pack is 1.
func PackKey(e Epoch, j Job, n uint64) string { return fmt.Sprintf("%s%016x", jobPrefix(e, j), n) }

// CompactedIndexKeys are the keys of the two equal copies of a compaction's index. The
// metadata name the first.
func CompactedIndexKeys(e Epoch, j Job) [2]string {
	return [2]string{jobPrefix(e, j) + indexCopies[0], jobPrefix(e, j) + indexCopies[1]}
}

// ParsePackKey is the inverse of PackKey and CompactedIndexKeys. N is 0 for an index.
func ParsePackKey(key string) (Epoch, ObjectID, error) {
	fail := func(err error) (Epoch, ObjectID, error) { return 0, ObjectID{}, fmt.Errorf("key %q: %w", key, err) }
	rest, ok := strings.CutPrefix(key, packsPrefix)
	epoch, rest, ok2 := strings.Cut(rest, "/")
	incarnation, rest, ok3 := strings.Cut(rest, "-")
	index, last, ok4 := strings.Cut(rest, "-")
	if !ok || !ok2 || !ok3 || !ok4 {
		return fail(fmt.Errorf("want %sEPOCH/INCARNATION-INDEX-N", packsPrefix))
	}
	e, err := ParseEpoch(epoch)
	if err != nil {
		return fail(err)
	}
	var id ObjectID
	if id.Job.Incarnation, err = parseHex16(incarnation); err != nil {
		return fail(fmt.Errorf("incarnation: %w", err))
	}
	if id.Job.Index, err = parseHex16(index); err != nil {
		return fail(fmt.Errorf("raft index: %w", err))
	}
	isIndex := last == indexCopies[0] || last == indexCopies[1]
	if !isIndex {
		if id.N, err = parseHex16(last); err != nil {
			return fail(fmt.Errorf("pack number: %w", err))
		}
	}
	if id.Job.Incarnation == 0 || id.Job.Index == 0 || id.N == 0 && !isIndex {
		return fail(errors.New("incarnation, raft index and pack number start at 1"))
	}
	return e, id, nil
}
