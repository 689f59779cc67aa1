package logservice

import (
	"context"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// With a transfer, a node saves or reads a snapshot or a value for a client that only sends and receives its bytes.
// Package wpd does the work, as it does for a Go program. Package frontend/transfers adds the node's limits, and
// the front ends decode and encode.

// A client is stalled if it takes more than TransferStallTimeout for TransferPieceBytes.
const (
	TransferPieceBytes   = 64 << 10
	TransferStallTimeout = time.Minute
)

// Transfers makes transfers. An upload counts only if its data ends with io.EOF. A download verifies its
// bytes before it returns the last of them, and must be closed. Errors are those of package api.
type Transfers interface {
	SaveSnapshot(ctx context.Context, c Transfer, u SnapshotUpload) (api.SnapshotInfo, error)
	// OpenSnapshot opens and pins a snapshot; id 0 means the newest. It returns a nil reader if the log has none.
	OpenSnapshot(ctx context.Context, c Transfer, id fragment.LogID) (api.SnapshotInfo, io.ReadCloser, error)
	AppendValue(ctx context.Context, c Transfer, u ValueUpload) (Value, error)
	OpenValue(ctx context.Context, c Transfer, lsn fragment.LSN) (Value, io.ReadCloser, error)
}

// Transfer is what all transfers have.
type Transfer struct {
	Log  fragment.LogID
	Name string // of the log, for errors; may be empty
	// Incarnation is where the client got the snapshot's boundary or the value's LSN; see api.Level.
	Incarnation uint64
	Client      TransferClient
}

// TransferClient is the connection that a transfer waits for. Its methods must not block.
type TransferClient interface {
	// BlockedSince returns when the wait for the current piece began; zero: there is none.
	BlockedSince() time.Time
	// Abort makes that wait fail.
	Abort()
}

// SnapshotUpload is a snapshot to save.
type SnapshotUpload struct {
	Next       fragment.LSN
	Generation fragment.Generation // 0: nothing fences it
	Keep       int
	Trim       bool
	Metadata   string
	Data       io.Reader
}

// ValueUpload is a value to append. The front end appends the entry that makes the value exist, so its own
// producers and conditions apply to the value as to any entry.
type ValueUpload struct {
	Headers    []fragment.Header
	Generation fragment.Generation // under which the chunks are appended
	IfTail     fragment.LSN
	Data       io.Reader

	// Check is called before the first chunk of a large value, so that a refusal or a repeat stores no chunks.
	Check func(context.Context) error
	// Append appends the value's only or final entry. With an error it returns 0, and the entry is not stored
	// unless that is api.ErrUncertain or api.ErrStored.
	Append func(ctx context.Context, e fragment.Entry, ifTail fragment.LSN) (fragment.LSN, error)
}

// Value describes a stored value.
type Value struct {
	LSN     fragment.LSN
	First   fragment.LSN // of its first chunk; LSN if it is an ordinary entry
	Bytes   int64
	Headers []fragment.Header
}
