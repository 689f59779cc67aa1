package clienttest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// onDistantBucket runs a test with an anonymous and with a named producer. On fake time, no append is
// durable before the test waits for something.
func onDistantBucket(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, l valueLog), opts ...wpd.WriterOption) {
	for _, producer := range []string{"", "named"} {
		t.Run("producer="+producer, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 1, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{Delay: bucketDelay}))
				test(t, c, newValueLog(t, c.Client(), "log", smallEntries, append(opts, wpd.ProducerID(producer))...))
			})
		})
	}
}

const bucketDelay = 25 * time.Millisecond

func (l valueLog) valueAsync(size int, opts ...wpd.AppendOption) *wpd.Pending {
	return l.w.AppendValueAsync(l.t.Context(), bytes.NewReader(randomBytes(size)), nil, opts...)
}

func (l valueLog) entryAsync(data string, opts ...wpd.AppendOption) *wpd.Pending {
	return l.w.AppendBatchAsync(l.t.Context(), []wpd.Entry{{Data: []byte(data)}}, opts...)
}

func (l valueLog) errorOf(p *wpd.Pending) error {
	_, err := p.Wait(l.t.Context())
	return err
}

func TestAsyncValuesKeepTheirOrder(t *testing.T) {
	onDistantBucket(t, func(t *testing.T, _ *testcluster.Cluster, l valueLog) {
		ctx, cancel := context.WithCancel(t.Context())
		headers := []wpd.Header{{Key: "k", Value: []byte("v")}}
		all := []*wpd.Pending{
			l.entryAsync("a"),
			l.valueAsync(4 * chunkBytes),
			l.w.AppendValueAsync(ctx, strings.NewReader("b"), nil),
			l.w.AppendValueAsync(ctx, bytes.NewReader(randomBytes(2*chunkBytes+1)), headers),
			l.entryAsync("c"),
		}
		cancel()
		headers[0].Value[0] = 'x'
		select {
		case <-all[3].Done():
			t.Fatal("the call has waited for the bucket")
		default:
		}
		require.NoError(t, l.w.Flush(t.Context()))
		require.Equal(t, "a 800 b 401 c", l.seen(wpd.Earliest, wpd.LargeValues()))
		l.wantValue(6, randomBytes(4*chunkBytes))

		const want = "1-1 2-6 7-7 8-11 12-12 "
		var written, read, opened string
		for _, p := range all {
			first, err := p.FirstLSN(t.Context())
			require.NoError(t, err)
			ack, err := p.Ack(t.Context())
			require.NoError(t, err)
			require.Equal(t, ack.From+1, ack.To)
			written += fmt.Sprintf("%d-%d ", first, ack.From)
		}
		for e, err := range l.Read(t.Context(), wpd.Earliest, wpd.LargeValues()) {
			require.NoError(t, err)
			read += fmt.Sprintf("%d-%d ", e.FirstLSN(), e.LSN)
			v, err := l.OpenValue(t.Context(), e.LSN)
			require.NoError(t, err)
			opened += fmt.Sprintf("%d-%d ", v.FirstLSN(), e.LSN)
			if e.LSN == 11 {
				require.Equal(t, "v", string(v.Headers()[0].Value))
			}
			require.NoError(t, v.Close())
		}
		require.Equal(t, []string{want, want, want}, []string{written, read, opened})
		require.NoError(t, l.w.Trim(t.Context(), 13))
		require.EqualValues(t, 13, l.first(), "no span is left open")
	}, wpd.Exclusive())
}

func TestCloseWaitsForAsyncValues(t *testing.T) {
	onDistantBucket(t, func(t *testing.T, c *testcluster.Cluster, l valueLog) {
		client := c.Dial("program", 0)
		log, err := client.Log(t.Context(), "log")
		require.NoError(t, err)
		for _, closeIt := range []func(*wpd.Writer) error{(*wpd.Writer).Close, func(*wpd.Writer) error { return client.Close() }} {
			other := valueLog{Log: log, t: t}.withWriter(wpd.ProducerID(strings.TrimPrefix(t.Name(), "TestCloseWaitsForAsyncValues/producer=")))
			other.valueAsync(500)
			other.valueAsync(600)
			other.entryAsync("a")
			require.NoError(t, closeIt(other.w))
			require.Equal(t, "500 600 a", l.seen(wpd.Earliest, wpd.LargeValues()))
			require.NoError(t, l.Trim(t.Context(), l.tail()))
			require.Equal(t, l.tail(), l.first(), "no span is left open")
		}
	})
}

// The value fails after its call has returned: the log is compacted by key before its chunks are durable.
func (l valueLog) failingValue(opts ...wpd.AppendOption) *wpd.Pending {
	compact := func() {
		require.NoError(l.t, l.Configure(l.t.Context(), func(c *wpd.LogConfig) { c.Compaction.Enabled = true }))
	}
	return l.w.AppendValueAsync(l.t.Context(), io.MultiReader(bytes.NewReader(randomBytes(500)), during(compact)), nil, opts...)
}

func TestAsyncValueFails(t *testing.T) {
	t.Run("alone", func(t *testing.T) {
		onDistantBucket(t, func(t *testing.T, _ *testcluster.Cluster, l valueLog) {
			broken := io.MultiReader(bytes.NewReader(randomBytes(500)), iotest.ErrReader(io.ErrUnexpectedEOF))
			require.ErrorIs(t, l.errorOf(l.w.AppendValueAsync(t.Context(), broken, nil)), io.ErrUnexpectedEOF)
			require.ErrorIs(t, l.w.Flush(t.Context()), io.ErrUnexpectedEOF)

			failing, later := l.failingValue(), l.entryAsync("a")
			require.ErrorIs(t, l.errorOf(failing), wpd.ErrInvalid)
			require.NoError(t, l.errorOf(later))
			require.ErrorIs(t, l.w.Flush(t.Context()), wpd.ErrInvalid)
			require.NoError(t, l.w.Flush(t.Context()))
			require.Equal(t, "a", l.seen(wpd.Earliest, wpd.LargeValues()))
		}, wpd.ContinueOnError())
	})
	t.Run("with StopOnError", func(t *testing.T) {
		onDistantBucket(t, func(t *testing.T, _ *testcluster.Cluster, l valueLog) {
			l.entryAsync("a")
			l.failingValue()
			require.ErrorIs(t, l.errorOf(l.entryAsync("b")), wpd.ErrStopped)
			require.ErrorIs(t, l.w.Close(), wpd.ErrInvalid)
			require.Equal(t, "a", l.seen(wpd.Earliest, wpd.LargeValues()))
		}, wpd.StopOnError())
	})
	t.Run("with IfTail", func(t *testing.T) {
		onDistantBucket(t, func(t *testing.T, _ *testcluster.Cluster, l valueLog) {
			l.entryAsync("a", wpd.IfTail(1))
			ack, err := l.valueAsync(500, wpd.IfTail(2)).Ack(t.Context())
			require.NoError(t, err)
			l.failingValue(wpd.IfTail(ack.To))
			require.ErrorIs(t, l.errorOf(l.entryAsync("b", wpd.IfTail(ack.To+3))), wpd.ErrStopped, "that is the tail")
			require.ErrorIs(t, l.w.Flush(t.Context()), wpd.ErrInvalid)
			require.Equal(t, "a 500", l.seen(wpd.Earliest, wpd.LargeValues()))
		})
	})
	t.Run("fenced", func(t *testing.T) {
		onDistantBucket(t, func(t *testing.T, _ *testcluster.Cluster, l valueLog) {
			fence := during(func() { l.withWriter(wpd.Exclusive()) })
			l.w.AppendValueAsync(t.Context(), io.MultiReader(bytes.NewReader(randomBytes(500)), fence), nil)
			require.Error(t, l.errorOf(l.entryAsync("a")))
			require.ErrorAs(t, l.w.Close(), new(*wpd.FencedError))
			require.Empty(t, l.seen(wpd.Earliest, wpd.LargeValues()))
		}, wpd.Exclusive())
	})
}

func TestAsyncValuesAreBounded(t *testing.T) {
	for name, x := range map[string]struct{ inFlight, unfinishedMax int }{"by InFlight": {2000, 5}, "by number": {1 << 20, 64}} {
		t.Run(name, func(t *testing.T) {
			onDistantBucket(t, func(t *testing.T, _ *testcluster.Cluster, l valueLog) {
				var all []*wpd.Pending
				for i := range 70 {
					all = append(all, l.valueAsync(500))
					if i >= x.unfinishedMax {
						select {
						case <-all[i-x.unfinishedMax].Done():
						default:
							t.Fatalf("value %d was taken before value %d was done", i, i-x.unfinishedMax)
						}
					}
				}
				lsn, err := l.valueAsync(5000).Wait(t.Context())
				require.NoError(t, err)
				l.wantValue(lsn, randomBytes(5000))
				require.NoError(t, l.w.Close())
				require.Equal(t, strings.Repeat("500 ", 70)+"5000", l.seen(wpd.Earliest, wpd.LargeValues()))
			}, wpd.InFlight(x.inFlight))
		})
	}
}

func TestAsyncValuesThroughATakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{Delay: bucketDelay}))
		l := newValueLog(t, c.Client(), "log", smallEntries, wpd.Exclusive())
		l.append("a")
		l.valueAsync(500)
		l.entryAsync("b")
		last := l.valueAsync(600)
		c.Kill(c.Writer("log"))
		select {
		case <-last.Done():
			t.Fatal("the kill came too late")
		default:
		}
		require.NoError(t, l.w.Close())
		require.Equal(t, "a 500 b 600", l.seen(wpd.Earliest, wpd.LargeValues()))
	})
}
