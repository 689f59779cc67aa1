package blobstore

import (
	"net/url"
	"strings"
)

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
	return RedactURL(u)
}

// RedactURL returns a URL without what may be secret: user info, and the values of
// parameters that are not known to be harmless.
func RedactURL(u *url.URL) string {
	v := *u
	v.User, v.Fragment = nil, ""
	q := v.Query()
	for name, values := range q {
		switch name {
		case "prefix", "region", "endpoint", "use_path_style", "s3ForcePathStyle",
			"disable_https", "protocol", "domain", "localemu", "cdn", "anonymous",
			"accelerate", "dualstack", "fips", "profile", "ssetype", "storage_account", "universe_domain",
			"request_checksum_calculation", "response_checksum_validation", "unsigned_payload":
			for i, s := range values {
				if e, err := url.Parse(s); err == nil && e.User != nil {
					e.User = nil
					values[i] = e.String()
				}
			}
		default:
			q[name] = []string{"…"}
		}
	}
	v.RawQuery = strings.ReplaceAll(q.Encode(), "%2F", "/")
	return v.String()
}
