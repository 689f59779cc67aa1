package blobstore

import "net/url"

// Redact returns a bucket's URL without passwords and keys, as Bucket.URL does. For an invalid URL it returns a
// placeholder.
func Redact(rawURL string) string {
	if rawURL == "" {
		return ""
	}
	u, err := url.Parse(rawURL)
	if err != nil {
		return "(not a URL)"
	}
	return show(u)
}
