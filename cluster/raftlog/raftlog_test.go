package raftlog

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Memberlist's lines are logged one level below their own. Of its warnings and
// errors, which other hosts can cause, one a second passes.
func TestGossipLines(t *testing.T) {
	for word, most := range map[string]int{"[ERR]": 1, "[ERROR]": 1, "[WARN]": 1, "[INFO]": 0, "[DEBUG]": 0} {
		bubble.Test(t, func(t *testing.T) {
			var out strings.Builder
			l := Memberlist(slog.New(slog.NewTextHandler(&out, nil)))
			for range 3 {
				l.Printf("%s memberlist: it is %d", word, 1)
			}
			require.Equal(t, most, strings.Count(out.String(), `msg="gossip: it is 1"`), word)
			require.Equal(t, most, strings.Count(out.String(), "\n"), word)
		})
	}
}
