package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestKillOfACoordinator kills a group's coordinator while two members consume and commit.
func TestKillOfACoordinator(t *testing.T) {
	const step, keys = 600, 60
	for i, x := range clients {
		t.Run(x.name, func(t *testing.T) {
			c := startCluster(t)
			c.wait(c.client(franzGo, "create", "jobs", []string{"journal", "bucket"}[i%2]))
			producer, sent := c.client(franzGo, "produce", "jobs"), 0
			send := func(n int) {
				for end := sent + n; sent < end; sent++ {
					fmt.Fprintf(producer.stdin, "k%d %d\n", sent%keys, sent)
				}
				require.NoError(t, producer.stdin.Flush())
			}
			var members []*process
			awaitCommits := func() {
				p := c.client(franzGo, "settled", "jobs", fmt.Sprint("Stable ", len(members), " ", sent))
				c.await("all records are committed", p.hasEnded, append(members, producer)...)
				c.wait(p)
			}
			// The second member starts from the commits of the first.
			for range 2 {
				members = append(members, c.client(x, "member", "jobs"))
				awaitCommits()
				send(step)
				awaitCommits()
			}
			coordinator, committed := c.wait(c.client(franzGo, "coordinator", "jobs")), sent
			for n := range 20 {
				if send(step / 20); n == 10 {
					c.kill(coordinator)
				}
				time.Sleep(25 * time.Millisecond)
			}
			awaitCommits()
			require.NotEqual(t, coordinator, c.wait(c.client(franzGo, "coordinator", "jobs")))
			settled := sent
			send(step)
			awaitCommits()

			times := make([]int, sent)
			c.await("the members have printed what they committed", func() bool {
				clear(times)
				distinct, working := 0, 0
				for _, m := range members {
					newest := 0
					for line := range strings.Lines(m.stdout.String()) {
						var partition, offset, key, value int
						if _, err := fmt.Sscanf(line, "%d %d k%d %d\n", &partition, &offset, &key, &value); strings.HasSuffix(line, "\n") {
							require.NoError(t, err, line)
							if times[value]++; times[value] == 1 {
								distinct++
							}
							newest = max(newest, value)
						}
					}
					if newest >= settled {
						working++
					}
				}
				return distinct == sent && working == len(members)
			})
			for value, n := range times {
				if value < committed || value >= settled {
					require.Equal(t, 1, n, "record %d: only those around the kill may come twice", value)
				}
			}
		})
	}
}
