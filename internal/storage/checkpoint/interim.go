package checkpoint

import (
	"context"
	"iter"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// InterimPrefix comes before the keys of interim checkpoints. These bring an urgent change to
// the bucket between two cycles, and only a recovery starts from them. They are never the
// collection point, so the staleness check ignores them. If it counted them, frequent changes
// would make a backup or an offline read start over for ever.
const InterimPrefix = "interim/"

// LevelInterim is the feature level of interim checkpoints.
const LevelInterim uint64 = 6

// Interim returns a view of the bucket in which Write, Read, List and Newest work on the
// interim checkpoints.
func Interim(store Store) Store { return interimStore{InterimReader(store), store} }

// InterimAfter is Interim for List and Newest, without the checkpoints up to id. Collection may delete those at any
// time, and a late create may bring back a manifest without its parts. So their damage means nothing.
func InterimAfter(store Store, id ID) Store { return newerStore{Interim(store), id} }

type newerStore struct {
	Store
	than ID
}

func (s newerStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return s.Store.List(ctx, prefix, max(after, s.than.Key()))
}

// InterimReader is Interim for Read alone.
func InterimReader(store Reader) Reader { return interimReader{store} }

type interimReader struct{ bucket Reader }

func (r interimReader) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return r.bucket.ReadRange(ctx, InterimPrefix+key, offset, length)
}

type interimStore struct {
	Reader
	bucket Store
}

func (s interimStore) Create(ctx context.Context, key string, parts ...[]byte) error {
	return s.bucket.Create(ctx, InterimPrefix+key, parts...)
}

func (s interimStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	if after != "" {
		after = InterimPrefix + after
	}
	return func(yield func(string, error) bool) {
		for key, err := range s.bucket.List(ctx, InterimPrefix+prefix, after) {
			if !yield(strings.TrimPrefix(key, InterimPrefix), err) {
				return
			}
		}
	}
}

// Urgent reports whether a recovery that misses a command could remove entries that the command
// keeps. s is the state before it. A hold that moves forward, as those of cursors do, is not urgent.
func Urgent(s *fsm.State, c *fsmpb.Command) bool {
	switch c := c.GetCommand().(type) {
	case *fsmpb.Command_ConfigureLog, *fsmpb.Command_ConfigureTopic, *fsmpb.Command_ForkLog, *fsmpb.Command_ForkTopic:
		return true
	case *fsmpb.Command_CommitSnapshot, *fsmpb.Command_SetTrashWindow, *fsmpb.Command_RestoreTrash, *fsmpb.Command_CreateImport:
		return true
	case *fsmpb.Command_CommitInTrash: // without it, a restore aborts the transaction
		return true
	case *fsmpb.Command_SetTopicDefaults: // with the earlier ones, new topics may keep less
		return true
	case *fsmpb.Command_Trim: // attach records tell of the trim, but not of the trash
		return c.Trim.GetKeep() != nil && s.TrashWindow() != 0
	case *fsmpb.Command_DeleteLog: // a recovery drops the log if a newer one has its name
		return c.DeleteLog.GetKeep() != nil && s.TrashWindow() != 0
	case *fsmpb.Command_DeleteTopic:
		return c.DeleteTopic.GetKeep() != nil && s.TrashWindow() != 0
	case *fsmpb.Command_PauseCollection:
		return c.PauseCollection.GetPaused()
	case *fsmpb.Command_SetHold:
		return keepsMore(s, c.SetHold)
	}
	return false
}

func keepsMore(s *fsm.State, c *fsmpb.SetHold) bool {
	l, ok := s.Log(fragment.LogID(c.GetLog()))
	if !ok {
		return false
	}
	from := max(fragment.LSN(c.GetFrom()), l.Start())
	for _, h := range l.Holds {
		if h.Name == c.GetName() {
			return from < h.From
		}
	}
	return true
}
