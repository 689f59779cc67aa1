package blobstore_test

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
)

func TestJudge(t *testing.T) {
	const w, l, u = blobstore.RaceWon, blobstore.RaceLost, blobstore.RaceUnknown
	for _, c := range []struct {
		name     string
		outcomes []blobstore.RaceOutcome // of a, b, c
		there    string
		want     string // part of what is wrong; "": nothing
		decided  bool
	}{
		{"one wins", []blobstore.RaceOutcome{w, l, l}, "a", "", true},
		{"two win", []blobstore.RaceOutcome{w, l, w}, "a", "2 of 3 creates of one key succeeded: a, c", true},
		{"the winner's bytes are not there", []blobstore.RaceOutcome{w, l}, "b", "what can be read is that of b", true},
		{"the winner's bytes were replaced by lost ones", []blobstore.RaceOutcome{u, w}, "a", "what can be read is that of a", false},
		{"nothing is there", []blobstore.RaceOutcome{w, l}, "", "nothing can be read", false},
		{"all lost to nobody", []blobstore.RaceOutcome{l, l}, "", "nothing can be read", false},
		{"lost to one whose reply was lost", []blobstore.RaceOutcome{u, l, l}, "a", "", true},
		{"all told that they lost", []blobstore.RaceOutcome{l, l}, "b", "", true},
		{"nothing is known", []blobstore.RaceOutcome{u, u}, "", "", false},
		{"one was not answered, and may have been stored", []blobstore.RaceOutcome{u, l}, "", "", false},
		{"bytes of a stranger", []blobstore.RaceOutcome{l, u}, "x", "no writer sent", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var claims []blobstore.RaceClaim
			for i, o := range c.outcomes {
				claims = append(claims, blobstore.RaceClaim{Who: string(rune('a' + i)), Outcome: o})
			}
			got := blobstore.JudgeRace(claims, c.there)
			require.Equal(t, c.want == "", got == "", got)
			require.Contains(t, got, c.want)
			if c.want == "" || c.decided {
				require.Equal(t, c.decided, blobstore.RaceDecided(claims, c.there))
			}
		})
	}
}

// TestRun: all creates begin before any is answered, each with bytes of its own.
func TestRun(t *testing.T) {
	const n = 5
	var mu sync.Mutex
	var all sync.WaitGroup
	all.Add(n)
	bodies := map[string]int{}
	claims := blobstore.Race(t.Context(), func(_ context.Context, key string, parts [][]byte) error {
		all.Done()
		all.Wait()
		mu.Lock()
		defer mu.Unlock()
		size := 0
		for _, p := range parts {
			size += len(p)
		}
		bodies[blobstore.RaceOwner(parts[0])] = size
		switch len(bodies) {
		case 1:
			return nil
		case 2:
			return errors.New("no answer")
		}
		return fs.ErrExist
	}, "k", "p", n, 1000)
	count := map[blobstore.RaceOutcome]int{}
	for _, c := range claims {
		require.True(t, strings.HasPrefix(c.Who, "p."))
		require.Equal(t, 1000, bodies[c.Who])
		require.Equal(t, c.Outcome == blobstore.RaceUnknown, c.Err != "")
		count[c.Outcome]++
	}
	require.Len(t, bodies, n)
	require.Equal(t, map[blobstore.RaceOutcome]int{blobstore.RaceWon: 1, blobstore.RaceUnknown: 1, blobstore.RaceLost: 3}, count)
}
