package config

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
)

// bucketsValue is a list of directories or URLs of buckets.
type bucketsValue struct{ p *[]string }

// JournalBucketsFlag returns the value of journal_buckets for a command that reads no other settings.
func JournalBucketsFlag(urls *[]string) pflag.Value { return bucketsValue{urls} }

func (v bucketsValue) Set(s string) error {
	var urls []string
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item == "" || item == None {
			continue
		}
		var url string
		if err := (dirOrURL{text(&url, "URL", v.values())}).Set(item); err != nil {
			return err
		}
		urls = append(urls, url)
	}
	*v.p = urls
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
		urls[i] = blobstore.Redact(url)
	}
	return strings.Join(urls, ",")
}
