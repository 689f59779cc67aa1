package blobstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync"
)

// A race is several concurrent creates of one key, each with different bytes. A store on which two of them succeed
// cannot fence a writer.

// RaceHeadBytes is the size of a body's head: the sender's name and a newline, padded. That many bytes at the start of an
// object identify its sender.
const RaceHeadBytes = 64

// errAcceptedButReplaced marks a create that the store accepted, but whose key held other bytes when it was read back.
// It counts as won, or reading back would hide a store that accepts several creates of one key.
var errAcceptedButReplaced = errors.New("the store accepted the create, and has other bytes")

// ErrTooFrequent marks a create that the store refused with status 429. GCS and R2 take one write a second to a name,
// so they answer the losers of a race with it.
var ErrTooFrequent = errors.New("too many writes")

// RaceOutcome is the result of one create.
type RaceOutcome string

// The outcomes.
const (
	RaceWon     RaceOutcome = "won"     // no error, or errAcceptedButReplaced
	RaceLost    RaceOutcome = "lost"    // fs.ErrExist
	RaceLimited RaceOutcome = "limited" // ErrTooFrequent: it was not stored, and says nothing about the key
	RaceUnknown RaceOutcome = "unknown" // any other error: it may have been stored, or not
)

// RaceClaim is one create's sender and result.
type RaceClaim struct {
	Who     string      `json:"who"` // as in the bytes it sent; at most RaceHeadBytes-1, no newline
	Outcome RaceOutcome `json:"outcome"`
	Err     string      `json:"err,omitempty"` // of an unknown outcome
}

// Race sends n concurrent creates of one key, each of size bytes but at least RaceHeadBytes. create makes one attempt, as
// [Raw.Create] does. The creates are identified by a number and by name, which must be unique among the processes of the
// race. Race returns when all have finished, or ctx has ended.
func Race(ctx context.Context, create func(ctx context.Context, key string, parts [][]byte) error, key, name string, n, size int) []RaceClaim {
	claims := make([]RaceClaim, n)
	start := make(chan struct{})
	filler := make([]byte, max(size-RaceHeadBytes, 0)) // only read
	var wg sync.WaitGroup
	for i := range claims {
		c := &claims[i]
		c.Who = name + "." + strconv.Itoa(i)
		head := make([]byte, RaceHeadBytes)
		copy(head, c.Who+"\n")
		wg.Go(func() {
			<-start
			err := create(ctx, key, [][]byte{head, filler})
			switch {
			case err == nil, errors.Is(err, errAcceptedButReplaced):
				c.Outcome = RaceWon
			case errors.Is(err, fs.ErrExist):
				c.Outcome = RaceLost
			case errors.Is(err, ErrTooFrequent):
				c.Outcome = RaceLimited
			default:
				c.Outcome, c.Err = RaceUnknown, err.Error()
			}
		})
	}
	close(start)
	wg.Wait()
	return claims
}

// RaceOwner returns the sender named in the first bytes of an object.
func RaceOwner(head []byte) string {
	who, _, _ := bytes.Cut(head, []byte("\n"))
	return string(who)
}

// winnersNamedMax is how many winners a message names. Two are already a violation.
const winnersNamedMax = 3

// JudgeRace returns what is wrong with a race, or "". there is the owner of the object that can be read afterwards, or ""
// if there is none. A racer that was refused may still be the owner, because a proxy may have sent its create twice.
// That is safe, and [Bucket.Create] detects it.
func JudgeRace(claims []RaceClaim, there string) string {
	var winners []string
	known := false
	unknown := 0
	for _, c := range claims {
		known = known || c.Who == there
		switch c.Outcome {
		case RaceWon:
			winners = append(winners, c.Who)
		case RaceUnknown, RaceLimited:
			unknown++
		}
	}
	switch {
	case len(winners) > 1:
		some, more := winners[:min(len(winners), winnersNamedMax)], ""
		if len(some) < len(winners) {
			more = ", …"
		}
		return fmt.Sprintf("%d of %d creates of one key succeeded: %s%s", len(winners), len(claims), strings.Join(some, ", "), more)
	case there == "" && len(winners) == 1:
		return fmt.Sprintf("the create of %s succeeded, and nothing can be read there", winners[0])
	case there == "" && unknown == 0:
		return fmt.Sprintf("%d creates of one key were refused because an object is there, and nothing can be read there", len(claims))
	case there == "":
		return "" // it is possible that none was stored
	case !known:
		return fmt.Sprintf("the object holds bytes that no writer sent, by %q", there)
	case len(winners) == 1 && winners[0] != there:
		return fmt.Sprintf("the create of %s succeeded, and what can be read is that of %s", winners[0], there)
	}
	return ""
}

// RaceDecided says whether a race shows anything: two creates or more were
// answered, and one of them was stored.
func RaceDecided(claims []RaceClaim, there string) bool {
	answered := 0
	for _, c := range claims {
		if c.Outcome != RaceUnknown {
			answered++
		}
	}
	return answered > 1 && there != ""
}
