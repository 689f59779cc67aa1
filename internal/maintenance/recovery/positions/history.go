package positions

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// numberBits is how many low bits of an id hold the incarnation's number. With the checksum above
// them, an id fits the 53 bits of a JavaScript number.
const numberBits = 20

// ErrOtherCopy means that a position is from an incarnation which is not in this cluster's history.
// Nothing tells up to which LSN the two copies agree. It is api.ErrInvalid too.
var ErrOtherCopy = fmt.Errorf("%w: the position belongs to another copy of the cluster, for example another restore of its backup", api.ErrInvalid)

// History has the ids of a cluster's incarnations, oldest first. Clients get the id with a position.
//
// Two restores of one backup have the same number, and give the same LSNs to different entries. So
// an id also has a checksum of the object incarnations/<n>, which holds a nonce. The id of the first is 1.
//
// A conversion loses nothing, so its incarnation keeps the id of the one before. The id changes
// only at a recovery, and clients cannot tell a conversion from a restart.
type History []uint64

// Objects is the cluster's bucket.
type Objects interface {
	ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error)
}

// ReadHistory returns the history that ends with an incarnation. If an incomplete copy lacks an
// incarnation's object, its id is the bare number, so its positions are refused.
func ReadHistory(ctx context.Context, bucket Objects, incarnation uint64) (History, error) {
	h := History{1}
	for n := uint64(2); n <= incarnation; n++ {
		key := fragment.IncarnationKey(n)
		data, _, err := bucket.ReadRange(ctx, key, 0, fragment.ObjectBytesMax)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, errs.Object("read", key, err)
		}
		id := uint64(crc32.ChecksumIEEE(data))<<numberBits | n
		if isConversion(data) {
			id = h.Current()
		}
		h = append(h, id)
	}
	return h, nil
}

// isConversion reports whether the object incarnations/<n> is that of a conversion. A missing or
// damaged one counts as a recovery's, which is the safe side.
func isConversion(object []byte) bool {
	var claim struct {
		Conversion bool `json:"conversion"`
	}
	return json.Unmarshal(object, &claim) == nil && claim.Conversion
}

// Current returns the id of the newest incarnation.
func (h History) Current() uint64 { return h[len(h)-1] }

// Number returns the number of the last incarnation with an id. Errors: ErrOtherCopy.
func (h History) Number(id uint64) (uint64, error) {
	if i := slices.Index(h, id); i >= 0 {
		return h.lastBeforeRecovery(uint64(i + 1)), nil
	}
	return 0, ErrOtherCopy
}

// lastBeforeRecovery returns the last incarnation that only conversions separate from incarnation n.
func (h History) lastBeforeRecovery(n uint64) uint64 {
	for n > 0 && n < uint64(len(h)) && h[n] == h[n-1] {
		n++
	}
	return n
}
