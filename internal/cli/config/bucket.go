package config

import "github.com/wpd-io/wpd/internal/cli/cmdline"

// bucketValue is the URL of the bucket, which may be given as a directory.
type bucketValue struct{ value }

func (v bucketValue) Set(s string) error {
	url, err := cmdline.BucketURL(s)
	if err != nil {
		return err
	}
	return v.value.Set(url)
}
