package config

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// bucketsValue is a list of directories or URLs of buckets.
type bucketsValue struct{ p *[]string }

// JournalBucketsFlag returns the value of journal_buckets for a command that reads no other settings.
func JournalBucketsFlag(urls *[]string) pflag.Value { return bucketsValue{urls} }

// Set adds to the list, so that a repeated flag drops no bucket. It refuses nothing, because its error would be
// printed with the whole text, secrets included. The node checks the URLs.
func (v bucketsValue) Set(s string) error {
	if s = strings.TrimSpace(s); s == "" || s == None {
		*v.p = nil
		return nil
	}
	for _, item := range splitBuckets(s) {
		if item == "" { // perhaps a variable that is not set
			*v.p = append(*v.p, item)
			continue
		}
		url, err := cmdline.BucketURL(item)
		if err != nil {
			url = cmdline.FileURL(item) // it is no directory
		}
		if !hasQuery(item) {
			url = strings.ReplaceAll(url, ",", "%2C") // from the name of the working directory
		}
		*v.p = append(*v.p, url)
	}
	return nil
}

// splitBuckets splits a list at its commas, except at one in a URL's query that no other bucket follows. The node
// refuses such a URL, and what follows the comma stays hidden if it is part of a secret.
func splitBuckets(list string) (items []string) {
	for piece := range strings.SplitSeq(list, ",") {
		piece = strings.TrimSpace(piece)
		last := len(items) - 1
		if piece != "" && last >= 0 && hasQuery(items[last]) && !namesBucket(piece) {
			items[last] += "," + piece
			continue
		}
		items = append(items, piece)
	}
	return items
}

func hasQuery(item string) bool { return strings.Contains(item, "://") && strings.Contains(item, "?") }

// namesBucket reports whether a text begins as a URL does, or is a directory by the rule of cmdline.BucketURL.
func namesBucket(text string) bool {
	scheme, _, found := strings.Cut(text, "://")
	if found {
		return !strings.ContainsAny(scheme, "=&@")
	}
	url, err := cmdline.BucketURL(text)
	return err != nil || url != text
}

func (v bucketsValue) String() string { return strings.Join(*v.p, ",") }
func (bucketsValue) Type() string     { return "URLs" }
func (bucketsValue) values() string {
	return fmt.Sprintf("up to %d directories or URLs of buckets, with commas between them", fragment.JournalBucketsMax)
}

// redactAll is blobstore.Redact for the text of a bucketsValue.
func redactAll(list string) string {
	if list == "" {
		return ""
	}
	urls := splitBuckets(list)
	for i, url := range urls {
		urls[i] = blobstore.Redact(url)
	}
	return strings.Join(urls, ",")
}
