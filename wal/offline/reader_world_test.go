package offline

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
)

const epoch fragment.Epoch = 1

// world is the metadata and the only chain of a run, written without a node.
type world struct {
	*testing.T
	mem    *blobtest.Mem
	store  *blobstore.Bucket
	state  *fsm.State
	writer *segment.Writer
	keys   keys.Memory
	check  error // the result of RunConfig.Check
}

// testLog is a log that a world writes.
type testLog struct {
	id         fragment.LogID
	attachment fragment.Attachment
	tail       fragment.LSN
	txns       *fragment.TxnState
	encrypter  *fragment.Encrypter     // nil: batches are stored as they are
	objects    map[fragment.LSN]string // each entry has one of its own
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, mem: blobtest.NewMem(), state: fsm.New()}
	w.store = blobstore.New(w.mem, blobstore.Options{HedgePercent: -1})
	chain := segment.Chain{Cluster: fragment.ClusterID{1}, Incarnation: 1, Epoch: epoch, Node: "n1-a", Boot: 1, Window: 4}
	w.apply(fsm.NewInitCluster(chain.Cluster, fsm.FeatureLevel))
	w.apply(fsm.NewRegisterBoot(fsm.Node{Identity: "n1-a", Name: "n1", Boot: 1, Feature: fsm.FeatureLevel}))
	w.apply(fsm.NewGrantChain("n1-a", 1, fsm.Grant{Window: 4}))
	var err error
	w.writer, err = segment.Create(t.Context(), w.store, chain, segment.Options{
		FlushInterval: time.Hour, CutAge: time.Hour,
		Commit: func(_ context.Context, c fragment.Cut) error { // only during CutNow
			_, err := w.state.Apply(w.state.AppliedIndex()+1, fsm.NewAddCut(epoch, c))
			return err
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.writer.Close(context.Background())) })
	return w
}

func (w *world) apply(c *fsmpb.Command) fsm.Result {
	w.Helper()
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w, err)
	require.NoError(w, r.Err)
	return r
}

func (w *world) newCreate(key fragment.KeyID) *fsmpb.Command {
	return fsm.NewCreateLog(fmt.Sprint("log", w.state.AppliedIndex()), fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Key: key}, 1)
}

func (w *world) create() *testLog { return w.attach(w.apply(w.newCreate(fragment.KeyID{})).Log.ID, 1) }

func (w *world) createEncrypted() *testLog {
	key := w.newKey()
	return w.encrypt(w.attach(w.apply(w.newCreate(key)).Log.ID, 1), key)
}

// fork gives the fork of an encrypted log a key of its own.
func (w *world) fork(source *testLog, at fragment.LSN) *testLog {
	var key fragment.KeyID
	if source.encrypter != nil {
		key = w.newKey()
	}
	id := w.apply(fsm.NewForkLog(w.newCreate(key).GetCreateLog(), source.id, at, 1)).Log.ID
	return w.encrypt(w.attach(id, at), key)
}

func (w *world) newKey() fragment.KeyID {
	id, err := w.keys.Create(w.Context(), "log")
	require.NoError(w, err)
	return fragment.KeyID(id)
}

// encrypt makes a log use a key, unless that is zero.
func (w *world) encrypt(l *testLog, id fragment.KeyID) *testLog {
	if id.IsZero() {
		return l
	}
	key, err := w.keys.Key(w.Context(), keys.ID(id))
	require.NoError(w, err)
	l.encrypter, err = fragment.NewEncrypter(l.id, id, 0, key.Secret())
	require.NoError(w, err)
	return l
}

func (w *world) attach(id fragment.LogID, first fragment.LSN) *testLog {
	attachment := w.apply(fsm.NewAttach(id, epoch, first, 0, false)).Attachment
	return &testLog{id: id, attachment: attachment, tail: first, objects: map[fragment.LSN]string{}}
}

// append stores an entry for each word. "-" is in no transaction, and "a" is in that of producer a.
// "a+" is its commit marker, and "a!" its abort marker.
func (w *world) append(l *testLog, script string) {
	for word := range strings.FieldsSeq(script) {
		b := w.nextBatch(l, word)
		require.NoError(w, w.writer.Reserve(w.Context(), fairqueue.Flow{}, b.Len()))
		n, err := w.writer.Append(segment.Write{State: fragment.LogState{Log: l.id, Attachment: b.Attachment()}, Batches: []fragment.Batch{b}, Done: unwatched{}})
		require.NoError(w, err)
		require.NoError(w, w.writer.Flush(w.Context()))
		l.objects[l.tail] = fragment.ChainKey(epoch, n)
		l.tail++
	}
	_, err := w.writer.Note(nil, fragment.LogState{Log: l.id, Attachment: l.attachment, End: l.tail, Time: 1, Txns: l.txns})
	require.NoError(w, err)
	require.NoError(w, w.writer.Flush(w.Context()))
}

func (w *world) nextBatch(l *testLog, word string) fragment.Batch {
	var builder fragment.BatchBuilder
	require.NoError(w, builder.Add(nil, []byte(word)))
	b := builder.Finish(fragment.BatchMeta{})
	producer := int64(word[0])
	switch open, isOpen := l.txns.Find(producer); {
	case word == "-":
	case len(word) > 1:
		b = fragment.NewMarker(open.First, word[1] == '+', 0)
		l.txns = l.txns.End(open.First, l.tail, word[1] == '+')
	case isOpen:
		b.SetTxn(open.First)
	default:
		b.SetTxn(l.tail)
		l.txns = l.txns.Begin(fragment.OpenTxn{First: l.tail, Producer: producer})
	}
	b.Stamp(fragment.Stamp{Log: l.id, Attachment: l.attachment, Epoch: epoch, From: l.tail, Time: 1})
	if l.encrypter == nil {
		return b
	}
	b, err := l.encrypter.Encrypt(b)
	require.NoError(w, err)
	return b
}

// unwatched is the waiter of a batch whose outcome Flush reports.
type unwatched struct{}

func (unwatched) Settled(error) {}

// open returns the run of all that was appended, and a log as the run has it.
func (w *world) open(l *testLog) (*Run, *RunLog) {
	require.NoError(w, w.writer.CutNow(w.Context()))
	r := OpenRun(RunConfig{Store: w.store, Metadata: w.state, Keys: &w.keys, Check: func(context.Context) error { return w.check }})
	w.Cleanup(r.Close)
	meta, _ := w.state.Log(l.id)
	logs, err := r.Describe(w.Context(), meta)
	require.NoError(w, err)
	return r, logs[0]
}

// read returns a word for each LSN of a log: its entry's data, "." if it is skipped, or "?" if it is lost.
func (w *world) read(r *Run, l *RunLog) (string, error) {
	var words []string
	next := l.Start()
	err := r.Read(w.Context(), l.Read(next, func(part LogPart) error {
		require.Equal(w, []fragment.LSN{next, next + 1}, []fragment.LSN{part.From, part.To})
		next = part.To
		switch {
		case part.Lost != nil:
			require.Equal(w, l.ID, part.Lost.Log)
			words = append(words, "?")
		case part.Batch.Len() == 0:
			words = append(words, ".")
		default:
			entries, err := part.Batch.Entries()
			require.NoError(w, err)
			e, _ := entries.Next()
			words = append(words, string(e.Data))
		}
		return nil
	}))
	return strings.Join(words, " "), err
}

func (w *world) requireReads(want string, l *testLog) {
	w.Helper()
	got, err := w.read(w.open(l))
	require.NoError(w, err)
	require.Equal(w, want, got)
}
