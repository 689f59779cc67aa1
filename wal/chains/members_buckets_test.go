package chains

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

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
