package subscriptions

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	receiptVersion  = 1
	receiptCharsMax = 200
	checksumBytes   = 4
)

// receipt names a delivery, so that any coordinator can take its answer. It is no secret: a caller that may answer
// may also skip any entry.
type receipt struct {
	subscription, epoch uint64
	unit                rowID
	from                fragment.LSN
	attempt             uint32
	lease               lease
}

func (r receipt) encode() string {
	b := make(encoder, 0, 64)
	b.numbers(receiptVersion, r.subscription, r.epoch)
	b.rowID(r.unit)
	b.numbers(uint64(r.from), uint64(r.lease.to-r.from), uint64(r.attempt))
	b.numbers(r.lease.term, r.lease.serial, uint64(r.lease.duration.Milliseconds()))
	return base64.RawURLEncoding.EncodeToString(binary.LittleEndian.AppendUint32(b, fragment.Checksum(b)))
}

var (
	receiptEncoding = base64.RawURLEncoding.Strict()
	errNoReceipt    = errors.New("it is not a receipt; give the whole one that came with the delivery")
)

func decodeReceipt(text string) (r receipt, _ error) {
	if len(text) > receiptCharsMax {
		return r, errNoReceipt
	}
	b, err := receiptEncoding.DecodeString(text)
	end := len(b) - checksumBytes
	if err != nil || end < 0 || binary.LittleEndian.Uint32(b[end:]) != fragment.Checksum(b[:end]) {
		return r, errNoReceipt
	}
	d := decoder{rest: b[:end]}
	version := d.number()
	r.subscription = d.number()
	r.epoch = d.number()
	r.unit = d.rowID()
	r.from = d.lsn()
	r.lease.to = r.from + d.lsn()
	r.attempt = uint32(d.number())
	r.lease.term = d.number()
	r.lease.serial = d.number()
	r.lease.duration = time.Duration(d.below("lease", uint64(api.LeaseMax.Milliseconds())+1)) * time.Millisecond
	wellFormed := d.err == nil && len(d.rest) == 0 && version == receiptVersion
	if !wellFormed || !r.unit.kind.isUnit() || r.lease.to <= r.from || !r.lease.held() {
		return receipt{}, errNoReceipt
	}
	return r, nil
}
