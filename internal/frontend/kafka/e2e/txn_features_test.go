package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// Transactions interleave on a compacted topic, between cleanings and kills. Each key ends with its last
// committed value.
func TestCompactedTopicKeepsTheCommittedTable(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Pick(1, 20)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) { w.keepTable(rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func (w *world) keepTable(rnd *rand.Rand) {
	c := w.Client()
	w.compact()
	producers := []*producer{w.producer("x", 1), w.producer("y", 2)}
	open, committed := []map[string]bool{{}, {}}, map[string]bool{}
	var sent []string
	end := func(i int, commit bool) {
		if len(open[i]) > 0 {
			w.ok(producers[i].end(commit))
		}
		if commit {
			maps.Copy(committed, open[i])
		}
		clear(open[i])
	}
	for step := range 120 {
		switch i := rnd.IntN(2); {
		case step%30 == 29:
			w.kill(rnd.IntN(3))
		case step%10 == 5:
			must(c.RunGC(w.Context()))
		case rnd.IntN(3) == 0:
			end(i, rnd.IntN(3) > 0)
		default:
			value := fmt.Sprintf("%c%d", 'a'+rnd.IntN(8), step)
			w.ok(producers[i].send(0, value), producers[i].send(1, value))
			open[i][value], sent = true, append(sent, value)
		}
	}
	end(0, true)
	end(1, false)

	want := map[byte]string{}
	for _, value := range sent {
		if committed[value] {
			want[value[0]] = value
		}
	}
	for _, name := range []string{"t~0", "t~1"} {
		values, got := strings.Fields(w.committed(name)), map[byte]string{}
		for _, value := range values {
			require.True(w, committed[value], "%s has the aborted value %s", name, value)
			got[value[0]] = value
		}
		require.Equal(w, want, got, name)
		require.Less(w, len(values), len(committed), "%s was not cleaned", name)
	}
}

func (w *world) compact() {
	_, err := ask(w, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "cleanup.policy", Value: new("compact")}, {Name: "min.cleanable.dirty.ratio", Value: new("0.01")},
		},
	}}}, func(r *kmsg.IncrementalAlterConfigsResponse) int16 { return r.Resources[0].ErrorCode })
	w.ok(err)
}

// These reads do not follow the log, but wait at a node that neither had it nor gets it.
func TestWaitingReadsSeeTheLogMove(t *testing.T) {
	for name, level := range map[string]wpd.ReadOption{"for a marker": wpd.Linearizable(), "for an LSN": wpd.AtLeast(2)} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				p := w.producer("x", 2)
				w.ok(p.send(0, "a"))
				w.move(0, "t~0")
				l, got := must(w.Node(2).Node().Client().Log(w.Context(), "t~0")), make(chan string, 1)
				go func() {
					defer close(got)
					got <- w.read(l, wpd.Earliest, level)
				}()
				time.Sleep(time.Second)
				require.Empty(w, got)
				w.move(1, "t~0")
				w.ok(p.end(true))
				require.Equal(w, "a", <-got)
			})
		})
	}
}
