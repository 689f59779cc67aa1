package race_test

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/storage/blobcore/race"
)

func TestJudge(t *testing.T) {
	const w, l, u = race.RaceWon, race.RaceLost, race.RaceUnknown
	for _, c := range []struct {
		name     string
		outcomes []race.RaceOutcome // of a, b, c
		there    string
		want     string // part of what is wrong; "": nothing
		decided  bool
	}{
		{"one wins", []race.RaceOutcome{w, l, l}, "a", "", true},
		{"two win", []race.RaceOutcome{w, l, w}, "a", "2 of 3 creates of one key succeeded: a, c", true},
		{"the winner's bytes are not there", []race.RaceOutcome{w, l}, "b", "what can be read is that of b", true},
		{"the winner's bytes were replaced by lost ones", []race.RaceOutcome{u, w}, "a", "what can be read is that of a", false},
		{"nothing is there", []race.RaceOutcome{w, l}, "", "nothing can be read", false},
		{"all lost to nobody", []race.RaceOutcome{l, l}, "", "nothing can be read", false},
		{"lost to one whose reply was lost", []race.RaceOutcome{u, l, l}, "a", "", true},
		{"all told that they lost", []race.RaceOutcome{l, l}, "b", "", true},
		{"nothing is known", []race.RaceOutcome{u, u}, "", "", false},
		{"one was not answered, and may have been stored", []race.RaceOutcome{u, l}, "", "", false},
		{"bytes of a stranger", []race.RaceOutcome{l, u}, "x", "no writer sent", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var claims []race.RaceClaim
			for i, o := range c.outcomes {
				claims = append(claims, race.RaceClaim{Who: string(rune('a' + i)), Outcome: o})
			}
			got := race.JudgeRace(claims, c.there)
			require.Equal(t, c.want == "", got == "", got)
			require.Contains(t, got, c.want)
			if c.want == "" || c.decided {
				require.Equal(t, c.decided, race.RaceDecided(claims, c.there))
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
	claims := race.Race(t.Context(), func(_ context.Context, key string, parts [][]byte) error {
		all.Done()
		all.Wait()
		mu.Lock()
		defer mu.Unlock()
		size := 0
		for _, p := range parts {
			size += len(p)
		}
		bodies[race.RaceOwner(parts[0])] = size
		switch len(bodies) {
		case 1:
			return nil
		case 2:
			return errors.New("no answer")
		}
		return fs.ErrExist
	}, "k", "p", n, 1000)
	count := map[race.RaceOutcome]int{}
	for _, c := range claims {
		require.True(t, strings.HasPrefix(c.Who, "p."))
		require.Equal(t, 1000, bodies[c.Who])
		require.Equal(t, c.Outcome == race.RaceUnknown, c.Err != "")
		count[c.Outcome]++
	}
	require.Len(t, bodies, n)
	require.Equal(t, map[race.RaceOutcome]int{race.RaceWon: 1, race.RaceUnknown: 1, race.RaceLost: 3}, count)
}
