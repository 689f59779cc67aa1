package fragment

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidJournalBucketsAreNotDecoded(t *testing.T) {
	opening := &Opening{Node: "n", Boot: 1, Window: 8, Type: OpeningJournal}
	longest := JournalBucket{strings.Repeat("i", journalBucketIDMax), strings.Repeat("u", JournalBucketURLMax)}
	valid := &Directory{Opening: opening, Journals: 3, JournalBuckets: []JournalBucket{longest, {ID: "b"}, {ID: "c"}}}
	got, err := decodeDirectory(valid.encode(), 0)
	require.NoError(t, err)
	require.Equal(t, valid.JournalBuckets, got.JournalBuckets)

	for name, c := range map[string]struct {
		journals int
		buckets  []JournalBucket
	}{
		"no count":      {0, []JournalBucket{{ID: "a"}}},
		"another count": {3, []JournalBucket{{ID: "a"}, {ID: "b"}}},
		"too many":      {4, []JournalBucket{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "d"}}},
		"repeated id":   {2, []JournalBucket{{ID: "a"}, {ID: "a"}}},
		"empty id":      {1, []JournalBucket{{URL: "u"}}},
		"id with slash": {1, []JournalBucket{{ID: "a/b"}}},
		"long id":       {1, []JournalBucket{{ID: longest.ID + "i"}}},
		"long URL":      {1, []JournalBucket{{"a", longest.URL + "u"}}},
		"binary URL":    {1, []JournalBucket{{"a", "\xff"}}},
	} {
		_, err := decodeDirectory((&Directory{Opening: opening, Journals: c.journals, JournalBuckets: c.buckets}).encode(), 0)
		require.Error(t, err, name)
	}
}
