package chains

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestChoose(t *testing.T) {
	// A node is its name and zone, in capitals if it is down, and with a ~ if it is slow.
	for _, c := range []struct{ nodes, writer, want string }{
		{"a1 b1 c1 d1", "c", "cda"},
		{"a1 b1 c2 d2 e3", "a", "ace"},
		{"a1 b1 c2 d2 E3", "a", "acb"},
		{"a1 B2 c3", "a", "acb"},
		{"a1 b2~ c3 d3", "a", "acd"},
		{"a1 b2~ C3 d1", "a", "adb"},
		{"a1 b2~ C3", "a", "abc"},
		{"a1 B2 C3", "a", "2 of 3 journals must work, and 1 does"},
		{"a1 b2", "a", "journals need 3 nodes, the cluster has 2; a single node needs journal_copies 1"},
	} {
		var nodes []journalMember
		for word := range strings.FieldsSeq(c.nodes) {
			word, slow := strings.CutSuffix(word, "~")
			nodes = append(nodes, journalMember{Identity: strings.ToLower(word[:1]), Zone: word[1:], Up: word == strings.ToLower(word), Slow: slow})
		}
		chosen, err := chooseMembers(nodes, c.writer, 3)
		got := ""
		for _, n := range chosen {
			got += n.Identity
		}
		if err != nil {
			got = err.Error()
		}
		require.Equal(t, c.want, got, c.nodes)
	}
}

func TestFailuresBackOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var f memberFailures
		n := journalMember{Identity: "a", Boot: 1}
		for _, pause := range []time.Duration{journal.AvoidMin, 2 * journal.AvoidMin, 4 * journal.AvoidMin} {
			f.Add(n)
			f.Add(n)
			time.Sleep(pause - time.Second)
			require.True(t, f.Recent(n))
			require.False(t, f.Recent(journalMember{Identity: "a", Boot: 2}))
			time.Sleep(time.Second)
			require.False(t, f.Recent(n))
		}
	})
}

// bucketsOf returns a bucket for each letter. Those with a capital letter are down.
func bucketsOf(letters string) (buckets []journal.BucketStatus) {
	for _, letter := range letters {
		b := journal.BucketStatus{JournalBucket: fragment.JournalBucket{ID: string(letter), URL: "s3://" + string(letter)}}
		if letter < 'a' {
			b.Err = errors.New("down")
		}
		buckets = append(buckets, b)
	}
	return buckets
}

// chosenBuckets returns the ids of the chosen buckets, or the error.
func chosenBuckets(letters string) (ids string) {
	chosen, err := chooseBucketMembers(bucketsOf(letters))
	if err != nil {
		return err.Error()
	}
	for _, n := range chosen {
		ids += n.Identity
	}
	return ids
}

func TestChooseBucketsNeedsAMajority(t *testing.T) {
	for letters, want := range map[string]string{
		"a": "a", "ab": "ab", "abc": "abc", "aBc": "ac",
		"A":   "1 of 1 journal buckets must work, and 0 do: s3://A: down",
		"aB":  "2 of 2 journal buckets must work, and 1 does: s3://B: down",
		"AbC": "2 of 3 journal buckets must work, and 1 does: s3://A: down; s3://C: down",
	} {
		require.Equal(t, want, chosenBuckets(letters))
	}
}

func TestChainOfTwoBucketsIsReplaced(t *testing.T) {
	two, err := chooseBucketMembers(bucketsOf("aBc"))
	require.NoError(t, err)
	three, err := chooseBucketMembers(bucketsOf("abc"))
	require.NoError(t, err)
	require.True(t, betterMembers(three, two))
	require.False(t, betterMembers(three, three))
}
