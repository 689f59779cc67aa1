package fragment

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// JournalBucketsMax is the most buckets that keep the journals of one chain.
	JournalBucketsMax = 3
	// JournalBucketURLMax bounds JournalBucket.URL, in bytes.
	JournalBucketURLMax = 512

	journalBucketIDMax = 64
)

// JournalBucket is a bucket that keeps a chain's journal.
type JournalBucket struct {
	ID  string // as in the bucket's member.json
	URL string // without secrets; only messages use it
}

// CheckJournalBucketID returns an error unless id has 1 to 64 ASCII letters and digits.
func CheckJournalBucketID(id string) error {
	other := func(r rune) bool { return !('0' <= r && r <= '9' || 'A' <= r && r <= 'Z' || 'a' <= r && r <= 'z') }
	if id == "" || len(id) > journalBucketIDMax || strings.ContainsFunc(id, other) {
		return fmt.Errorf("the id of a journal bucket is %.80q, want 1 to %d letters and digits", id, journalBucketIDMax)
	}
	return nil
}

// CheckJournalBuckets returns an error unless buckets can be the members of a chain.
func CheckJournalBuckets(buckets []JournalBucket) error {
	if len(buckets) == 0 || len(buckets) > JournalBucketsMax {
		return fmt.Errorf("the chain has %d journal buckets, want 1 to %d", len(buckets), JournalBucketsMax)
	}
	for i, b := range buckets {
		if err := CheckJournalBucketID(b.ID); err != nil {
			return err
		}
		if len(b.URL) > JournalBucketURLMax || !utf8.ValidString(b.URL) {
			return fmt.Errorf("the URL of journal bucket %s is not UTF-8 of at most %d bytes", b.ID, JournalBucketURLMax)
		}
		if slices.ContainsFunc(buckets[:i], func(earlier JournalBucket) bool { return earlier.ID == b.ID }) {
			return fmt.Errorf("journal bucket %s keeps two journals of the chain", b.ID)
		}
	}
	return nil
}

func (d *Directory) appendJournalBuckets(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(d.JournalBuckets)))
	for _, b := range d.JournalBuckets {
		dst = appendBytes(dst, []byte(b.ID))
		dst = appendBytes(dst, []byte(b.URL))
	}
	return dst
}

func (d *Directory) decodeJournalBuckets(c *cursor) {
	for range c.bounded(JournalBucketsMax) {
		d.JournalBuckets = append(d.JournalBuckets, JournalBucket{ID: c.string(journalBucketIDMax), URL: c.string(JournalBucketURLMax)})
	}
	if err := CheckJournalBuckets(d.JournalBuckets); err != nil {
		c.fail("%v", err)
	}
	if len(d.JournalBuckets) != d.Journals {
		c.fail("%d journal buckets in an object with %d journals", len(d.JournalBuckets), d.Journals)
	}
}
