package testcluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The status and a metric say that one zone holds a majority, until a node in a third zone has a vote.
func TestZoneMajorityIsReported(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		m := newMeters(4)
		c := New(t, 3, WithConfig(func(i int, c *node.Config) {
			m.config(i, c)
			c.Cluster.Zone = []string{"a", "a", "b", "c"}[i]
		}))
		reports := func(zone string, zones uint32, metric float64) func() bool {
			return func() bool {
				s, err := c.Node(2).Node().Cluster(t.Context())
				require.NoError(t, err)
				return s.GetVoters() == 3 && s.GetMajorityZone() == zone && s.GetZones() == zones && m.sum(t, 2, "wpd_cluster_zone_majority") == metric
			}
		}
		c.Await("zone a to be reported", reports("a", 2, 1))
		c.Add()
		c.Await("the votes to spread", reports("", 3, 0))
	})
}

// zoned has n1, n2 and n3 in the zones a, b and c. n1 writes the log, whose entries have 16 KiB.
type zoned struct {
	*journaled
	meters meters
}

const (
	zonedHost  = "reader"
	zonedEntry = 16 << 10
)

func inZones(t *testing.T, d wpd.Durability, script func(x *zoned)) {
	t.Helper()
	x := &zoned{meters: newMeters(3)}
	inJournaled(t, 3, func(i int, c *node.Config) {
		x.meters.config(i, c)
		c.Cluster.Zone = string(rune('a' + i))
	}, func(j *journaled) {
		x.journaled = j
		require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = d }))
		script(x)
	})
}

// from opens the log for a client in a zone that is given only n1's address.
func (x *zoned) from(zone string) *wpd.Log {
	c, err := wpd.Dial(x.soon(), x.Node(0).Addr(), wpd.WithZone(zone), wpd.WithDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return x.Net.Host(zonedHost).Dial(ctx, addr)
	}))
	require.NoError(x, err)
	x.Cleanup(func() { require.NoError(x, c.Close()) })
	log, err := c.Log(x.soon(), "a")
	require.NoError(x, err)
	return log
}

// fill appends entries that cannot be compressed.
func (x *zoned) fill(entries int) {
	var last *wpd.Pending
	for range entries {
		data := make([]byte, zonedEntry)
		_, _ = rand.Read(data) // never fails
		last = x.writer.AppendAsync(x.Context(), wpd.Entry{Data: data})
	}
	x.count += entries
	_, err := last.Wait(x.soon())
	require.NoError(x, err)
}

// upload has the entries so far uploaded: a hand-over does that.
func (x *zoned) upload() {
	x.moveTo(1)
	x.moveTo(0)
}

// read requires the entries from an LSN to the end.
func (x *zoned) read(log *wpd.Log, from wpd.Position, first int, opts ...wpd.ReadOption) {
	x.Helper()
	for e, err := range log.Read(x.soon(), from, opts...) {
		require.NoError(x, err)
		require.EqualValues(x, first, e.LSN)
		first++
	}
	require.Equal(x, x.count+1, first)
}

// crossed counts all bytes between zones, Raft's and gossip's too, with the reader in zone c.
func (x *zoned) crossed() (bytes int) {
	for _, pair := range [][2]string{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}, {"n1", zonedHost}, {"n2", zonedHost}} {
		bytes += x.Net.Between(pair[0], pair[1]).Bytes
	}
	return bytes
}

func TestReadsStayInTheZone(t *testing.T) {
	t.Parallel()
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) {
			inZones(t, d, func(x *zoned) {
				x.fill(1000)
				x.upload()
				x.fill(1) // of a journal log, only the writer has this one
				before := x.crossed()
				log := x.from("c")
				x.read(log, wpd.Earliest, 1)
				share := float64(x.crossed()-before) / float64(x.count*zonedEntry)
				t.Logf("%.2f %% of the bytes read crossed zones", 100*share)
				require.Less(x, share, 0.01)

				before = x.crossed()
				x.read(log, wpd.Last(500), 502, wpd.Linearizable())
				x.read(log, wpd.From(300), 300, wpd.MaxLag(time.Second))
				require.Less(x, x.crossed()-before, 12*zonedEntry)
			})
		})
	}
}

func TestCrossZoneMetric(t *testing.T) {
	inZones(t, wpd.DurabilityJournal, func(x *zoned) {
		counted := func() (bytes float64) {
			for _, i := range x.All() {
				bytes += x.meters.sum(x.T, i, "wpd_rpc_cross_zone_sent_bytes_total") + x.meters.sum(x.T, i, "wpd_rpc_cross_zone_received_bytes_total")
			}
			return bytes
		}
		const size = 100 * zonedEntry
		before := counted()
		x.fill(100)
		time.Sleep(100 * time.Millisecond)
		require.InEpsilon(x, 2*size, counted()-before, 0.05, "two journals are in other zones, and the appender has none")
		for zone, want := range map[string]float64{"a": 0, "": 0, "c": size, "a zone without nodes": size} {
			before = counted()
			x.read(x.from(zone), wpd.Earliest, 1)
			require.InDelta(x, want, counted()-before, size/20, "zone %q", zone)
		}
	})
}

// An open reader leaves its zone during an outage and returns after it, without a gap or a repeat.
func TestReaderReturnsToItsZone(t *testing.T) {
	for _, c := range []struct {
		durability wpd.Durability
		opts       []wpd.ReadOption
	}{{wpd.DurabilityBucket, nil}, {wpd.DurabilityJournal, nil}, {wpd.DurabilityBucket, []wpd.ReadOption{wpd.Where("true")}}} {
		t.Run(fmt.Sprint(c.durability, len(c.opts)), func(t *testing.T) {
			inZones(t, c.durability, func(x *zoned) {
				seen := make(chan wpd.LSN, 100)
				ctx, cancel := context.WithCancel(x.Context())
				log := x.from("c")
				go func() {
					defer close(seen)
					for e, err := range log.Read(ctx, wpd.Earliest, append(c.opts, wpd.Follow())...) {
						if err != nil {
							return
						}
						seen <- e.LSN
					}
				}()
				// inZone appends ten entries, and reports whether n3 has sent them to the reader.
				inZone := func() bool {
					before := x.Net.Counts("n3", zonedHost).Bytes
					x.fill(10)
					for lsn := x.count - 9; lsn <= x.count; lsn++ {
						require.EqualValues(x, lsn, <-seen)
					}
					return x.Net.Counts("n3", zonedHost).Bytes-before > 10*zonedEntry
				}
				require.True(x, inZone())
				x.Kill(2)
				require.False(x, inZone())
				require.NoError(x, x.Node(2).Start(x.soon()))
				x.AwaitReady()
				time.Sleep(4 * time.Second)
				require.True(x, inZone())
				cancel()
				require.Zero(x, <-seen)
			})
		})
	}
}

// A node that answers but is not ready is no reason to enter its zone.
func TestClientAvoidsUnreadyZone(t *testing.T) {
	inZones(t, wpd.DurabilityBucket, func(x *zoned) {
		x.Partition(x.Names(0, 1), x.Names(2))
		time.Sleep(4 * leaseTTL)
		log := x.from("c")
		for range 3 {
			x.fill(10)
			x.read(log, wpd.Earliest, 1, wpd.Linearizable())
			time.Sleep(2 * time.Second)
		}
		require.InDelta(x, zonedEntry/2, x.Net.Counts("n3", zonedHost).Bytes, zonedEntry/2-1, "n3 was asked, and has sent no entry")
	})
}

// Where the bucket's part of a journal log ends, the writer's begins, for any start and end.
func TestJournalReadChangesSource(t *testing.T) {
	inZones(t, wpd.DurabilityJournal, func(x *zoned) {
		x.fill(5)
		x.upload()
		time.Sleep(time.Second)
		between := time.Now()
		x.fill(5)
		log := x.at(2)
		for first := 1; first <= 11; first++ {
			x.read(log, wpd.From(wpd.LSN(first)), first)
			x.read(log, wpd.Last(uint64(11-first)), first, wpd.Linearizable())
			for limit := 1; first+limit <= 11; limit++ {
				x.count = first + limit - 1
				x.read(log, wpd.From(wpd.LSN(first)), first, wpd.Limit(uint64(limit)))
				x.read(log, wpd.From(wpd.LSN(first)), first, wpd.To(wpd.LSN(first+limit)))
			}
		}
		x.read(log, wpd.At(between), 6)
		x.read(log, wpd.At(between.Add(-time.Hour)), 1)
		require.Equal(x, 5, x.inBucket(), "reads force no upload")

		r, err := log.Reader(x.soon(), wpd.Earliest)
		require.NoError(x, err)
		_, err = r.Next(x.soon())
		require.NoError(x, err)
		tail, _ := r.Tail()
		require.EqualValues(x, 11, tail, "the end of the uploaded part is not the tail")
		require.NoError(x, r.Close())

		require.NoError(x, x.log.Trim(x.soon(), 3))
		x.read(log, wpd.Earliest, 3, wpd.Linearizable())
		x.read(log, wpd.Last(9), 3, wpd.Linearizable())
	})
}

// The writer serves the uploaded part too if the reader's node cannot read the bucket.
func TestJournalReadWithoutTheBucket(t *testing.T) {
	inZones(t, wpd.DurabilityJournal, func(x *zoned) {
		x.fill(5)
		x.upload()
		x.fill(5)
		hang := x.Node(2).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true})
		defer hang.Release()
		x.read(x.at(2), wpd.Earliest, 1)
		require.NoError(x, hang.Wait(x.soon(), 1))
	})
}

func TestBadZone(t *testing.T) {
	_, err := wpd.Dial(t.Context(), "127.0.0.1:1", wpd.WithZone("a\nb"))
	require.ErrorIs(t, err, wpd.ErrInvalid)
	require.ErrorContains(t, err, "zone")
}
