package node_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// events returns an append that may create its log.
func events(id string, tail wpd.LSN, data ...string) wpd.Conditional {
	a := wpd.Conditional{ID: id, IfTail: tail, Create: &wpd.LogConfig{}}
	for _, d := range data {
		a.Entries = append(a.Entries, wpd.Entry{Data: []byte(d)})
	}
	return a
}

// eventStore makes the calls of AppendIf's tests.
type eventStore struct {
	*testing.T
	client *wpd.Client
	node   *node.Node
}

func (s eventStore) stores(name string, a wpd.Conditional) wpd.Ack {
	s.Helper()
	ack, err := s.client.AppendIf(s.Context(), name, a)
	require.NoError(s, err)
	require.Equal(s, a.IfTail, ack.From)
	require.Equal(s, a.IfTail+wpd.LSN(len(a.Entries)), ack.To)
	return ack
}

func (s eventStore) refusal(name string, a wpd.Conditional) error {
	s.Helper()
	ack, err := s.client.AppendIf(s.Context(), name, a)
	require.Error(s, err)
	require.Zero(s, ack)
	return err
}

func (s eventStore) log(name string) *wpd.Log { return openLog(s.T, s.client, name) }

func (s eventStore) entries(name string) (all []wpd.Entry) {
	s.Helper()
	for e, err := range s.log(name).Read(s.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(s, err)
		all = append(all, e)
	}
	return all
}

func (s eventStore) lacks(name string) {
	s.Helper()
	require.ErrorIs(s, errOf(s.client.Log(s.Context(), name)), wpd.ErrNotFound)
}

var appendIfCases = map[string]func(s eventStore, name string){
	"repeats": func(s eventStore, name string) {
		first := events("one", 1, "a", "b")
		first.Entries[0].Headers = []wpd.Header{{Key: "type", Value: []byte("opened")}}
		ack := s.stores(name, first)
		require.Equal(s, ack, s.stores(name, first))
		second := s.stores(name, events("two", 3, "c"))
		w, err := s.log(name).Writer(s.Context())
		require.NoError(s, err)
		require.NoError(s, errOf(w.Append(s.Context(), []byte("d"))))
		require.NoError(s, w.Close())
		require.Equal(s, ack, s.stores(name, first))
		require.Equal(s, second, s.stores(name, events("two", 3, "c")))

		all := s.entries(name)
		require.Len(s, all, 4)
		require.Equal(s, ack.Time, all[0].Time)
		require.Equal(s, []wpd.Header{
			{Key: "type", Value: []byte("opened")}, {Key: "wpd.id", Value: []byte("one")}, {Key: "wpd.count", Value: []byte("2")},
		}, all[0].Headers)
		require.Empty(s, all[1].Headers)
		require.Len(s, first.Entries[0].Headers, 1, "the caller's entries are unchanged")
	},
	"rivals": func(s eventStore, name string) {
		s.stores(name, events("one", 1, "a", "b"))
		require.Equal(s, &wpd.TailError{Want: 1, Tail: 3}, s.refusal(name, events("rival", 1, "a", "b")))
		require.Equal(s, &wpd.TailError{Want: 2, Tail: 3}, s.refusal(name, events("one", 2, "b")))
		require.Equal(s, &wpd.TailError{Want: 9, Tail: 3}, s.refusal(name, events("one", 9, "a")))
		for _, other := range [][]string{{"x", "b"}, {"a", "x"}, {"a", "b", "c"}, {"a"}} {
			err := s.refusal(name, events("one", 1, other...))
			require.ErrorIs(s, err, wpd.ErrInvalid)
			require.ErrorContains(s, err, "other entries")
		}
		require.Len(s, s.entries(name), 2)
	},
	"longer": func(s eventStore, name string) {
		s.stores(name, events("one", 1, "a"))
		s.stores(name, events("two", 2, "b"))
		w, err := s.log(name).Writer(s.Context())
		require.NoError(s, err)
		require.NoError(s, errOf(w.Append(s.Context(), []byte("c"))))
		require.NoError(s, w.Close())
		require.ErrorIs(s, s.refusal(name, events("two", 2, "b", "c")), wpd.ErrInvalid)
	},
	"transactions": func(s eventStore, name string) {
		s.stores(name, events("one", 1, "a"))
		require.NoError(s, errOf(s.client.AppendAtomic(s.Context(), wpd.Atomic{Parts: []wpd.Part{{Log: s.log(name), Entries: oneEntry}}})))
		require.Len(s, s.entries(name), 2)
		require.Equal(s, &wpd.TailError{Want: 3, Tail: 4}, s.refusal(name, events("at the marker", 3, "b")))
		s.stores(name, events("two", 4, "b"))
	},
	"creation": func(s eventStore, name string) {
		a := events("one", 1, strings.Repeat("x", 200))
		a.Create = nil
		require.ErrorIs(s, s.refusal(name, a), wpd.ErrNotFound)
		require.Equal(s, &wpd.TailError{Want: 2, Tail: 1}, s.refusal(name, events("one", 2, "a")))
		a.Create = &wpd.LogConfig{EntryBytesMax: 100}
		require.ErrorAs(s, s.refusal(name, a), new(*wpd.LimitError))
		a.Create = &wpd.LogConfig{Zone: "\xff"}
		require.ErrorIs(s, s.refusal(name, a), wpd.ErrInvalid)
		s.lacks(name)

		a.Create = &wpd.LogConfig{RetentionAge: time.Hour, Dedicated: true}
		s.stores(name, a)
		s.stores(name, events("two", 2, "b"))
		info, err := s.log(name).Info(s.Context())
		require.NoError(s, err)
		require.Equal(s, time.Hour, info.Config.RetentionAge)
		require.True(s, info.Config.Dedicated)
		secret := events("three", 3, "c")
		secret.Create.Encrypt = true
		require.ErrorContains(s, s.refusal(name, secret), "without encryption")
	},
	"limits": func(s eventStore, name string) {
		for _, a := range []wpd.Conditional{
			events("", 1, "a"), events(strings.Repeat("i", 129), 1, "a"), events("\xff", 1, "a"), events("one", 0, "a"), events("one", 1),
		} {
			require.ErrorIs(s, s.refusal(name, a), wpd.ErrInvalid)
		}
		for _, bad := range []string{"", "no name", "$cursors", name + "~1"} {
			require.ErrorIs(s, s.refusal(bad, events("one", 1, "a")), wpd.ErrInvalid, bad)
		}
		require.ErrorAs(s, s.refusal(name, events("one", 1, make([]string, 1001)...)), new(*wpd.LimitError))
		require.ErrorAs(s, s.refusal(name, events("one", 1, strings.Repeat("x", 999_989))), new(*wpd.LimitError))
		require.NotErrorIs(s, s.refusal(strings.Repeat("n", 2<<20), events("one", 1, "a")), wpd.ErrUncertain)
		s.lacks(name)
		for _, a := range []wpd.Conditional{events("one", 1, strings.Repeat("x", 999_988)), events("two", 2, make([]string, 1000)...)} {
			require.Equal(s, s.stores(name, a), s.stores(name, a))
		}
	},
	"lowered": func(s eventStore, name string) {
		large := strings.Repeat("x", 2000)
		ack := s.stores(name, events("one", 1, large))
		require.NoError(s, s.log(name).Configure(s.Context(), func(c *wpd.LogConfig) { c.EntryBytesMax = 1000 }))
		time.Sleep(time.Second) // every node learns of it
		require.ErrorAs(s, s.refusal(name, events("two", 2, large)), new(*wpd.LimitError))
		require.Equal(s, ack, s.stores(name, events("one", 1, large)))
		require.Equal(s, &wpd.TailError{Want: 1, Tail: 2}, s.refusal(name, events("rival", 1, large)))
		require.Len(s, s.entries(name), 1)
	},
	"trimmed": func(s eventStore, name string) {
		s.stores(name, events("one", 1, "a"))
		ack := s.stores(name, events("two", 2, "b"))
		require.NoError(s, s.log(name).Trim(s.Context(), 2))
		time.Sleep(time.Second) // every node learns of it
		require.Equal(s, &wpd.TrimmedError{LSN: 1, First: 2}, s.refusal(name, events("one", 1, "a")))
		require.Equal(s, ack, s.stores(name, events("two", 2, "b")))
	},
	"deleted": func(s eventStore, name string) {
		s.stores(name, events("one", 1, "a"))
		bound := events("two", 2, "b")
		bound.IfLog = s.log(name).ID()
		s.stores(name, bound)
		require.NoError(s, s.client.Delete(s.Context(), name))
		require.ErrorIs(s, s.refusal(name, bound), wpd.ErrDeleted)
		s.lacks(name)
		s.stores(name, events("anew", 1, "x"))
		require.ErrorIs(s, s.refusal(name, bound), wpd.ErrDeleted)
		require.Len(s, s.entries(name), 1)
	},
	"exclusive": func(s eventStore, name string) {
		ack := s.stores(name, events("one", 1, "a"))
		w, err := s.log(name).Writer(s.Context(), wpd.Exclusive())
		require.NoError(s, err)
		require.ErrorAs(s, s.refusal(name, events("two", 2, "b")), new(*wpd.FencedError))
		require.Equal(s, ack, s.stores(name, events("one", 1, "a")))
		require.NoError(s, w.Close())
		require.NoError(s, s.log(name).ReleaseExclusive(s.Context()))
		s.stores(name, events("two", 2, "b"))
	},
	"closed": func(s eventStore, name string) {
		ack := s.stores(name, events("one", 1, "a"))
		closing := streams.Request{Log: s.log(name).ID(), Post: &streams.Post{Close: true}}
		require.NoError(s, errOf(node.Router(s.node).Streams().Do(s.Context(), closing)))
		require.Equal(s, ack, s.stores(name, events("one", 1, "a")))
		require.ErrorIs(s, s.refusal(name, events("rival", 1, "a")), wpd.ErrLogClosed)
		require.ErrorIs(s, s.refusal(name, events("two", 2, "b")), wpd.ErrLogClosed)
	},
	"partitions": func(s eventStore, name string) {
		require.NoError(s, errOf(node.Router(s.node).Topics().Create(s.Context(), name, 2, topics.Config{}, false)))
		require.ErrorContains(s, s.refusal(name, events("one", 1, "a")), "is a topic")
		require.Equal(s, s.stores(name+"~1", events("one", 1, "a")), s.stores(name+"~1", events("one", 1, "a")))
	},
}

func TestAppendIfEmbedded(t *testing.T) {
	for name, test := range appendIfCases {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				in := newStatelessBucket(t).start()
				defer in.kill()
				test(eventStore{t, in.Client(), in.Node}, name)
			})
		})
	}
}

func TestAppendIfInCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		for name, test := range appendIfCases {
			t.Log(name)
			test(eventStore{t, c.Client(), c.Node(0).Node()}, name)
		}
	})
}

// Each log has rivals with equal entries at every node, and each rival makes its call at two nodes at once.
func TestAppendIfHasOneWinner(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		c := testcluster.New(t, 3, testcluster.WithStore(mem))
		awaitJournalsOfAll(t, c, 3)
		for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
			name := durability.String()
			for tail := wpd.LSN(1); tail <= 3; tail++ {
				var acks [6][2]wpd.Ack
				var wg sync.WaitGroup
				for rival := range acks {
					for call := range 2 {
						wg.Go(func() {
							a := events(fmt.Sprint(tail, "-", rival), tail, "same")
							a.Create.Durability = durability
							var err error
							acks[rival][call], err = c.Node((rival+call)%3).Client().AppendIf(t.Context(), name, a)
							if err != nil {
								assert.Equal(t, &wpd.TailError{Want: tail, Tail: tail + 1}, err)
							}
						})
					}
				}
				wg.Wait()
				winners := 0
				for _, both := range acks {
					require.Equal(t, both[0].From, both[1].From)
					require.Equal(t, both[0].Time, both[1].Time)
					if both[0].From == tail {
						winners++
						require.Equal(t, durability, max(both[0].Durability, both[1].Durability))
					}
				}
				require.Equal(t, 1, winners)
			}
			require.Len(t, eventStore{T: t, client: c.Client()}.entries(name), 3)
		}
		requireNoProducers(t, mem)
	})
}

// awaitJournalsOfAll creates logs until every node has acknowledged one from journals. A node does so only once it
// knows that its peers run.
func awaitJournalsOfAll(t *testing.T, c *testcluster.Cluster, nodes int) {
	writers := make(map[string]bool)
	logs := 0
	c.Await("an acknowledgement from the journals of every node", func() bool {
		logs++
		name := fmt.Sprint("first-", logs)
		client := c.Node(logs % nodes).Client()
		a := events("first", 1, "first")
		a.Create.Durability = wpd.DurabilityJournal
		ack, err := client.AppendIf(t.Context(), name, a)
		require.NoError(t, err)
		log, err := client.Log(t.Context(), name)
		require.NoError(t, err)
		info, err := log.Info(t.Context())
		require.NoError(t, err)
		if ack.Durability == wpd.DurabilityJournal {
			writers[info.Writer] = true
		}
		return len(writers) == nodes
	})
}

func requireNoProducers(t *testing.T, mem *blobtest.Mem) {
	states := 0
	for _, key := range mem.Keys("chains/") {
		data, _ := mem.Object(key)
		object, err := fragment.Decode(data)
		require.NoError(t, err)
		for _, state := range object.Directory.States {
			require.Empty(t, state.Producers)
			require.Nil(t, state.Stream)
			states++
		}
	}
	require.Positive(t, states)
}

// loseAnswer holds up the first write of an object with the text, until its node dies. stored says that it takes effect.
func loseAnswer(faults *blobtest.Faults, text string, stored bool) (hit <-chan struct{}) {
	held := make(chan struct{})
	var once atomic.Bool
	faults.Hook(func(ctx context.Context, op blobtest.Op) error {
		if !bytes.Contains(bytes.Join(op.Parts, nil), []byte(text)) || once.Swap(true) {
			return nil
		}
		if stored {
			if err := faults.Below().Create(ctx, op.Key, op.Parts); err != nil {
				return err
			}
		}
		close(held)
		<-ctx.Done()
		return ctx.Err()
	})
	return held
}

func TestAppendIfThroughTakeover(t *testing.T) {
	for _, stored := range []bool{true, false} {
		for _, through := range []string{"the writer", "another node"} {
			t.Run(fmt.Sprintf("stored %v, through %s", stored, through), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					faults := blobtest.NewFaults(blobtest.NewMem())
					c := testcluster.New(t, 3, testcluster.WithStore(faults))
					first := eventStore{T: t, client: c.Client()}.stores("a", events("one", 1, "a"))
					writer := c.Writer("a")
					s := eventStore{T: t, client: c.Node((writer + 1) % 3).Client()}
					if through == "the writer" {
						s.client = c.Dial("app", writer)
					}
					hit := loseAnswer(faults, "doubtful", stored)
					var killed time.Time
					var wg sync.WaitGroup
					wg.Go(func() {
						<-hit
						time.Sleep(time.Millisecond)
						killed = time.Now()
						c.Kill(writer)
					})
					ack := s.stores("a", events("two", 2, "doubtful"))
					wg.Wait()
					require.Equal(t, stored, ack.Time.Before(killed), "the answer is the original's")
					require.NotEqual(t, writer, c.Writer("a"))
					require.Equal(t, first, s.stores("a", events("one", 1, "a")))
					require.Len(t, s.entries("a"), 2)
				})
			})
		}
	}
}

// The process dies during either write of a log's first entry, and its successor repeats the call.
func TestAppendIfAfterCrash(t *testing.T) {
	for _, text := range []string{"the-log", "the entry"} {
		for _, stored := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, stored %v", text, stored), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					b := newStatelessBucket(t)
					old := b.start()
					loseAnswer(old.faults, text, stored)
					ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
					defer cancel()
					old.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true, Match: func(op blobtest.Op) bool {
						return bytes.Contains(bytes.Join(op.Parts, nil), []byte(text)) // a hedged request
					}})
					_, err := old.Client().AppendIf(ctx, "the-log", events("one", 1, "the entry"))
					require.ErrorIs(t, err, context.DeadlineExceeded)
					if text == "the entry" {
						require.ErrorIs(t, err, wpd.ErrUncertain)
					} else {
						require.ErrorIs(t, err, wpd.ErrUnavailable)
					}
					old.faults.Hook(func(context.Context, blobtest.Op) error { return errKilled })
					old.kill()

					crashed := time.Now()
					in := b.start()
					defer in.kill()
					ack := eventStore{T: t, client: in.Client()}.stores("the-log", events("one", 1, "the entry"))
					require.Equal(t, stored && text == "the entry", ack.Time.Before(crashed), "the answer is the original's")
					require.Equal(t, []string{"the entry"}, in.get(t, "the-log"))
				})
			})
		}
	}
}

func TestAppendIfWritesTwoObjects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		defer in.kill()
		s := eventStore{T: t, client: in.Client()}
		s.stores("warm", events("one", 1, "a"))
		records, fragments := len(b.mem.Keys(metalog.Prefix)), len(b.mem.Keys("chains/"))
		reads := in.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true})
		s.stores("new", events("one", 1, "a"))
		reads.Release()
		require.Len(t, b.mem.Keys(metalog.Prefix), records+1)
		require.Len(t, b.mem.Keys("chains/"), fragments+1)
	})
}

func TestAppendIfEncrypted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.secure()
		a := events("a secret id", 1, "a")
		a.Create.Encrypt = true
		old := b.start()
		ack := eventStore{T: t, client: old.Client()}.stores("a", a)
		old.kill()
		in := b.start()
		defer in.kill()
		require.Equal(t, ack, eventStore{T: t, client: in.Client()}.stores("a", a))
		for _, key := range b.mem.Keys("") {
			data, _ := b.mem.Object(key)
			require.NotContains(t, string(data), a.ID)
		}
	})
}

func TestAppendIfAfterCleaningAndRecovery(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		keyed := func(id string, tail wpd.LSN, entries ...wpd.Entry) wpd.Conditional {
			return wpd.Conditional{ID: id, IfTail: tail, Entries: entries, Create: &wpd.LogConfig{Compaction: alwaysDue}}
		}
		s := eventStore{T: c.T, client: c.node.Client()}
		replaced := keyed("one", 1, wpd.Keyed([]byte("k"), []byte("old")))
		partly := keyed("two", 2, wpd.Keyed([]byte("l"), []byte("kept")), wpd.Keyed([]byte("k"), []byte("newer")))
		deletion := keyed("three", 4, wpd.Tombstone([]byte("k")))
		s.stores("a", replaced)
		ack := s.stores("a", partly)
		last := s.stores("a", deletion)

		c.recoverFrom(c.mem)
		s.client = c.node.Client()
		s.stores("a", replaced)
		require.NoError(c, errOf(s.client.ResumeRetention(c.Context())))
		require.NoError(c, s.client.SetGCPaused(c.Context(), false))
		require.EqualValues(c, 2, c.gc().RemovedEntries)
		require.ErrorAs(c, s.refusal("a", replaced), new(*wpd.TrimmedError))
		require.Equal(c, ack, s.stores("a", partly))
		require.Equal(c, last, s.stores("a", deletion))
		require.Equal(c, &wpd.TailError{Want: 2, Tail: 5}, s.refusal("a", events("rival", 2, "x")))
		require.True(c, s.entries("a")[1].IsTombstone())
	})
}

func TestAppendIfNeedsItsLevelAndAWriter(t *testing.T) {
	withReader(t, func(t *testing.T, _ *statelessBucket, writer, reader *instance) {
		writer.put(t, "a")
		s := eventStore{T: t, client: reader.Client()}
		require.ErrorIs(t, s.refusal("a", events("one", 1, "a")), wpd.ErrReadOnly)
		require.ErrorIs(t, s.refusal("b", events("one", 1, "a")), wpd.ErrReadOnly)
	})
}

// The backup has only LSN 1 of the log "a".
func TestAppendIfNoticesARecovery(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		r.backUp()
		r.add("lost")
		_, before := r.origin("a")
		r.restore()
		r.add("unseen")
		_, after := r.origin("a")
		client := r.proc.Node.Client()
		a := events("one", 3, "x")
		for _, a.Origin = range []string{before, "x", "cluster other log 1 incarnation 1"} {
			_, err := client.AppendIf(r.Context(), "a", a)
			require.ErrorIs(r, err, wpd.ErrOtherLog, a.Origin)
		}
		a.Origin = after
		require.NoError(r, errOf(client.AppendIf(r.Context(), "a", a)))
	})
}
