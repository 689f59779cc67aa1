package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// fill appends entries of 100 bytes, each in a batch of its own.
func (w *world) fill(name string, entries int) {
	w.t.Helper()
	writer := w.writer(w.Client(), name)
	for range entries {
		_, err := writer.Append(w.ctx, make([]byte, 100))
		require.NoError(w.t, err)
	}
	require.NoError(w.t, writer.Close())
}

func (w *world) preview(at int, secret string, r *logv1.PreviewChangeRequest) *logv1.PreviewChangeResponse {
	w.t.Helper()
	answer, err := logv1.NewPreviewServiceClient(w.conn(at)).PreviewChange(with(w.ctx, secret), r)
	require.NoError(w.t, err)
	return answer
}

func (w *world) configuring(log *wpd.Log, change func(*wpd.LogConfig)) *logv1.PreviewChangeRequest {
	info, err := log.Info(w.ctx)
	require.NoError(w.t, err)
	change(&info.Config)
	r := &logv1.ConfigureLogRequest{LogId: uint64(info.ID), ConfigVersion: info.ConfigVersion, Config: rpc.ConfigTo(info.Config)}
	return &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_ConfigureLog{ConfigureLog: r}}
}

func deleting(log *wpd.Log) *logv1.PreviewChangeRequest {
	return &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{LogId: uint64(log.ID())}}}
}

func unreadOf(answer *logv1.PreviewChangeResponse) (all []string) {
	for _, u := range answer.GetUnread() {
		all = append(all, fmt.Sprintf("%s%s %d", u.GetGroup(), u.GetCursor(), u.GetEntries()))
	}
	return all
}

// The node that is asked does not write the logs.
func TestPreviewAgreesWithRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		byAge := func(c *wpd.LogConfig) { c.RetentionAge = 10 * time.Second }
		bySize := func(c *wpd.LogConfig) { c.RetentionBytes = 500 }
		cases := []struct {
			name   string
			change func(*wpd.LogConfig)
			hold   string
			log    *wpd.Log
			want   uint64
		}{
			{name: "age", change: byAge}, {name: "size", change: bySize}, {name: "journal", change: bySize},
			{name: "held", change: byAge, hold: "audit"}, {name: "cursor", change: byAge, hold: "wpd.cursors/"},
		}
		for i := range cases {
			cases[i].log = w.log(cases[i].name)
			w.fill(cases[i].name, 6)
		}
		_, err := cases[3].log.Hold(w.ctx, "audit", 3)
		require.NoError(t, err)
		cursors, root := logv1.NewCursorServiceClient(w.conn(0)), with(w.ctx, w.root())
		_, err = cursors.SetCursor(root, &logv1.SetCursorRequest{Log: "cursor", Name: "c", To: cursorAt(2), Hold: new(true)})
		require.NoError(t, err)
		opened, err := cursors.OpenCursor(root, &logv1.OpenCursorRequest{Log: "cursor", Name: "c"})
		require.NoError(t, err)
		_, err = cursors.CommitCursor(root, &logv1.CommitCursorRequest{Log: "cursor", Name: "c", Epoch: opened.GetCursor().GetEpoch(), NextLsn: 5})
		require.NoError(t, err) // its hold follows only in the next cycle
		require.NoError(t, cases[2].log.Configure(w.ctx, func(c *wpd.LogConfig) { c.Durability = wpd.DurabilityJournal }))
		time.Sleep(11 * time.Second)

		for i, c := range cases {
			w.fill(c.name, 4)
			answer := w.preview(1, w.root(), w.configuring(c.log, c.change))
			require.NotNil(t, answer.Entries, "%s: %v", c.name, answer)
			require.Greater(t, answer.GetBytes(), 100*answer.GetEntries(), c.name)
			require.Equal(t, c.hold, answer.GetTightening().GetHold().GetName(), c.name)
			cases[i].want = answer.GetEntries()
		}
		require.EqualValues(t, []uint64{6, 2, 4}, []uint64{cases[0].want, cases[3].want, cases[4].want})
		require.Equal(t, cases[1].want, cases[2].want, "entries that only journals have count too")
		for _, c := range cases {
			require.NoError(t, c.log.Configure(w.ctx, c.change))
		}
		time.Sleep(2 * time.Second) // for the upload
		_, err = w.Client().RunGC(w.ctx)
		require.NoError(t, err)
		for _, c := range cases {
			info, err := c.log.Info(w.ctx)
			require.NoError(t, err)
			require.EqualValues(t, c.want, info.First-1, c.name)
		}
		looser := w.preview(1, w.root(), w.configuring(cases[0].log, func(c *wpd.LogConfig) { c.RetentionAge *= 2 }))
		require.Nil(t, looser.GetTightening())
	})
}

func cursorAt(lsn uint64) *logv1.CursorStart {
	return &logv1.CursorStart{From: logv1.ReadFrom_READ_FROM_LSN, Value: lsn}
}

func TestPreviewShowsATokenWhatItMaySee(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		log := w.log("orders")
		w.fill("orders", 10)
		root := with(w.ctx, w.root())
		for name, offset := range map[string]int64{"mine": 7, "theirs": 2, "done": 10} {
			r := &logv1.ResetGroupRequest{Name: name, Topics: []*logv1.TopicPartitions{{Topic: "orders"}}, To: &logv1.ResetGroupRequest_Offset{Offset: offset}}
			_, err := logv1.NewGroupServiceClient(w.conn(0)).ResetGroup(root, r)
			require.NoError(t, err)
		}
		_, err := logv1.NewCursorServiceClient(w.conn(0)).SetCursor(root, &logv1.SetCursorRequest{Log: "orders", Name: "mailer", To: cursorAt(10)})
		require.NoError(t, err)

		narrow := w.token("narrow", wpd.TokenConfig{}, "delete:orders", "group:mine")
		for at := range 3 {
			require.Equal(t, []string{"theirs 8", "mine 3", "mailer 1"}, unreadOf(w.preview(at, w.root(), deleting(log))))
			answer := w.preview(at, narrow, deleting(log))
			require.Equal(t, []string{"mine 3"}, unreadOf(answer))
			require.EqualValues(t, 1, answer.GetHiddenGroups())
			require.EqualValues(t, 1, answer.GetHiddenCursors())
		}
		answer := w.preview(0, narrow, w.configuring(log, func(c *wpd.LogConfig) { c.RetentionBytes = 1 }))
		require.ErrorIs(t, rpc.FromError(answer.GetRefusal()), wpd.ErrNotAllowed)
		require.Nil(t, answer.Entries)
	})
}

func TestPreviewOfALostPartIsUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := blobtest.NewMem()
		w := newWorld(t, 1, testcluster.WithStore(store))
		log, err := w.Client().Create(w.ctx, "orders", wpd.LogConfig{})
		require.NoError(t, err)
		w.fill("orders", 6)
		require.EqualValues(t, 6, w.preview(0, w.root(), deleting(log)).GetEntries())
		byAge := w.configuring(log, func(c *wpd.LogConfig) { c.RetentionAge = time.Hour })
		bySize := w.configuring(log, func(c *wpd.LogConfig) { c.RetentionBytes = 1 << 20 })
		w.Stop(0)
		fragments := store.Keys("chains/")
		for _, key := range append(store.Keys("index/"), fragments[1:len(fragments)-2]...) {
			require.True(t, store.Lose(key))
		}
		w.Start(0)
		for _, r := range []*logv1.PreviewChangeRequest{deleting(log), byAge, bySize} {
			answer := w.preview(0, w.root(), r)
			require.Nil(t, answer.GetRefusal())
			require.Nil(t, answer.Entries, "%v", r)
			require.Nil(t, answer.Bytes)
			require.Contains(t, answer.GetUnknown(), "log orders")
		}
	})
}

// lines collects the log of all nodes.
type lines struct {
	mu  sync.Mutex
	all []string
}

func (l *lines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, string(line))
	return len(line), nil
}

func (l *lines) with(text string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.all {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

// The calls come within one second, and the node that is called forwards the deletions.
func TestEntryNodeLogsEachChangeOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var logged lines
		w := newWorld(t, 3, testcluster.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		names := []string{"a", "b", "c"}
		for _, name := range names {
			w.log(name)
		}
		c := w.client(1, w.token("ops", wpd.TokenConfig{}, "admin"))
		configure := func(ctx context.Context, name string) {
			log, err := c.Log(ctx, name)
			require.NoError(t, err)
			require.NoError(t, log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = 6 * time.Minute }))
		}
		for _, name := range names {
			configure(w.ctx, name)
			configure(w.ctx, name) // changes nothing
			require.NoError(t, c.Delete(w.ctx, name))
		}
		_, err := w.log("held").Hold(w.ctx, "audit", 0)
		require.NoError(t, err)
		require.Error(t, c.Delete(w.ctx, "held"))

		changed, deleted := logged.with("log settings changed"), logged.with("log deleted")
		require.Len(t, changed, len(names))
		require.Len(t, deleted, len(names))
		const caller = ` via=grpc who=ops credential=token peer=app:\d+\n`
		for i, name := range names {
			require.Regexp(t, `node=n2 .*log=`+name+` log_id=\d+ old.retention_age=0s new.retention_age=6m0s`+caller, changed[i])
			require.Regexp(t, `node=n2 .*log=`+name+` .* old.retention_age=6m0s`+caller, deleted[i])
		}
	})
}

func TestPreviewOfAnErasure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var logged lines
		w := newWorld(t, 1, testcluster.WithEncryption(), testcluster.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		log, err := w.Client().Create(w.ctx, "patients", wpd.LogConfig{Encrypt: true})
		require.NoError(t, err)
		w.fill("patients", 3)
		erasing := deleting(log)
		erasing.GetDeleteLog().Erase = true
		require.NotZero(t, w.preview(0, w.root(), deleting(log)).GetUndoMicros())
		answer := w.preview(0, w.root(), erasing)
		require.EqualValues(t, 3, answer.GetEntries())
		require.Zero(t, answer.GetUndoMicros())
		w.fill("patients", 1) // the log and its key are still there

		fork, err := log.Fork(w.ctx, "copy", wpd.ForkOptions{})
		require.NoError(t, err)
		require.EqualValues(t, 4, w.preview(0, w.root(), deleting(fork)).GetEntries())
		require.Contains(t, w.preview(0, w.root(), erasing).GetRefusal().GetMessage(), "a fork")
		require.NoError(t, w.Client().Erase(w.ctx, "copy"))
		require.Len(t, logged.with(`msg="log deleted"`), 1)
		require.Len(t, logged.with(`msg="key erased"`), 1)
	})
}
