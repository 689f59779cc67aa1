package chaos

import (
	"context"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

// brieflyVersioned enables versioning only for the time of each create.
type brieflyVersioned struct {
	blobstore.Raw
	store *ceph
}

func (v brieflyVersioned) Create(ctx context.Context, key string, parts [][]byte) error {
	v.store.setVersioning(types.BucketVersioningStatusEnabled)
	defer v.store.setVersioning(types.BucketVersioningStatusSuspended)
	return v.Raw.Create(ctx, key, parts)
}

// Ceph honours the condition again when it is tested, but the create has replaced an object.
func TestCephVersioningSuspendedBeforeTheTest(t *testing.T) {
	store := startCeph(t)
	b, err := drivers.Open(t.Context(), store.url, blobstore.Options{HedgePercent: -1})
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Close()) }()
	require.NoError(t, b.Probe(t.Context()))
	require.NoError(t, b.Create(t.Context(), "seal", []byte("seal")))

	view := b.Through(func(raw blobstore.Raw) blobstore.Raw { return brieflyVersioned{raw, store} })
	err = view.Create(t.Context(), "seal", []byte("fragment"))
	require.ErrorAs(t, err, new(*blobstore.ProbeError))
	require.ErrorContains(t, err, "versioning was enabled briefly")
	stored, _, err := b.ReadRange(t.Context(), "seal", 0, 100)
	require.NoError(t, err)
	require.Equal(t, "fragment", string(stored))
}
