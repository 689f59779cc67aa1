package filebucket_test

import (
	"testing"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/internal/storage/blobcore"
)

func TestSuite(t *testing.T) {
	blobtest.Run(t, func(t *testing.T) blobcore.Raw {
		b, err := filebucket.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := b.Close(); err != nil {
				t.Error(err)
			}
		})
		return b
	})
}
