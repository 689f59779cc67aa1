package config

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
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
	for item := range strings.SplitSeq(s, ",") {
		item = strings.TrimSpace(item)
		url, err := cmdline.BucketURL(item)
		if err != nil {
			url = cmdline.FileURL(item) // it is no directory
		}
		*v.p = append(*v.p, strings.ReplaceAll(url, ",", "%2C")) // the working directory's name may have a comma
	}
	return nil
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
	urls := strings.Split(list, ",")
	for i, url := range urls {
		if !bucketurl.HasScheme(url) { // a comma may have cut a secret in two
			return "(not a list of URLs)"
		}
		urls[i] = blobstore.Redact(url)
	}
	return strings.Join(urls, ",")
}
