package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	offsetDigits = 16
	offsetBytes  = 2*offsetDigits + 1 // without the life
	lifeBytesMax = 24
)

// Offset returns the offset in front of an LSN, without a life. It is the number of LSNs before
// it, in two groups of decimal digits, which is the form that the protocol's other servers use.
func Offset(next fragment.LSN) string {
	n := uint64(next - 1)
	text := []byte("0000000000000000_0000000000000000")
	for i := len(text) - 1; n > 0; i-- {
		if i != offsetDigits {
			text[i], n = '0'+byte(n%10), n/10
		}
	}
	return string(text)
}

// position is an offset that a client has sent.
type position struct {
	next fragment.LSN
	life string // empty: the offset fits any stream
}

func parsePosition(s string) (position, error) {
	if len(s) >= offsetBytes && s[offsetDigits] == '_' {
		n, err := strconv.ParseUint(s[:offsetDigits]+s[offsetDigits+1:offsetBytes], 10, 63)
		life, has := strings.CutPrefix(s[offsetBytes:], "_")
		if err == nil && has == (life != "") && len(life) <= lifeBytesMax && strings.Trim(life, "0123456789abcdef") == "" {
			return position{fragment.LSN(n + 1), life}, nil
		}
	}
	return position{}, badRequest("%.80q is no offset of this server: use the Stream-Next-Offset of a response", s)
}

// lifeOf tells a log from all others that have had its URL. A cluster never reuses an id, not
// even after a recovery, but a new cluster at the same address does.
func (st stream) lifeOf(log fragment.LogID) string {
	return fmt.Sprintf("%x%x", st.Cluster[:4], uint64(log))
}

// life returns what the stream's offsets end in. It is empty while the cluster may have nodes
// that would refuse it.
func (st stream) life() string {
	if st.Level < streams.LevelLives {
		return ""
	}
	return st.lifeOf(st.ID)
}

// offset returns the offset in front of an LSN. The life comes last, so that offsets sort by position.
func (st stream) offset(next fragment.LSN) string {
	if life := st.life(); life != "" {
		return Offset(next) + "_" + life
	}
	return Offset(next)
}

// setPosition tells where a response ends.
func (st stream) setPosition(h http.Header, next fragment.LSN, closed bool) {
	h.Set("Stream-Next-Offset", st.offset(next))
	if closed {
		h.Set("Stream-Closed", "true")
	}
}

// errOtherLife makes Server.on look for a newer log, like api.ErrDeleted.
var errOtherLife = Errorf(http.StatusGone, "the offset belongs to another stream, for example one of this name that was deleted: read from offset -1")

// locate returns the LSN of a position, unless it belongs to another stream. A fork accepts its
// ancestors' offsets as far as it has their entries.
func (st stream) locate(p position) (fragment.LSN, error) {
	if p.life == "" || p.life == st.lifeOf(st.ID) {
		return p.next, nil
	}
	if st.Origin == nil {
		return 0, errOtherLife
	}
	for _, a := range st.Origin.Ancestors {
		if p.life != st.lifeOf(a.Log) {
			continue
		}
		end := st.Origin.At
		if i := slices.IndexFunc(st.Origin.Shared, func(x fragment.SharedExtent) bool { return x.Log > a.Log }); i >= 0 {
			end = st.Origin.Shared[i].First // a later fork's own entries begin here
		}
		if p.next <= end {
			return p.next, nil
		}
	}
	return 0, errOtherLife
}

// explainedError is an error that names the offset at which a reader can go on.
type explainedError struct {
	error
	advice string
}

func (e *explainedError) Error() string { return e.error.Error() + e.advice }
func (e *explainedError) Unwrap() error { return e.error }

// explain adds that offset to an error about trimmed or lost entries.
func (st stream) explain(err error) error {
	if _, ok := errors.AsType[*explainedError](err); ok {
		return err
	} else if e, ok := errors.AsType[*api.TrimmedError](err); ok {
		return &explainedError{err, "; what is left begins at offset " + st.offset(e.First)}
	} else if e, ok := errors.AsType[*api.DataLossError](err); ok {
		return &explainedError{err, "; the stream continues at offset " + st.offset(e.To)}
	}
	return err
}
