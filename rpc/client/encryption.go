package client

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Erase implements logservice.Catalog. No node forwards an erasure, so the request's owner is not sent.
func (s *Service) Erase(ctx context.Context, r logservice.Delete) error {
	_, err := askLog(ctx, s.pool, nonIdempotent, &logv1.DeleteLogRequest{LogId: uint64(r.Log), Erase: true}, logv1.LogServiceClient.DeleteLog)
	return err
}

func keysOf(c *conn) adminv1.KeyServiceClient { return adminv1.NewKeyServiceClient(c) }

// EraseKey destroys the key of a deleted log. It succeeds if the key is gone already. Errors:
// api.ErrInvalid (a log needs the key), api.ErrKey, api.ErrUnavailable, api.ErrUncertain.
func (a *Admin) EraseKey(ctx context.Context, id fragment.KeyID) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &adminv1.EraseKeyRequest{KeyId: id.String()}, keysOf, adminv1.KeyServiceClient.EraseKey)
	return err
}

// KeyStore describes the node's key store.
func (a *Admin) KeyStore(ctx context.Context) (*adminv1.GetKeyStoreResponse, error) {
	return ask(ctx, poolOf(a.pool), idempotent, &adminv1.GetKeyStoreRequest{}, keysOf, adminv1.KeyServiceClient.GetKeyStore)
}

// AdoptKeyStore makes the node's cluster the only one that may create and erase keys in its key
// store. Errors: api.ErrKey, api.ErrUnavailable, api.ErrUncertain.
func (a *Admin) AdoptKeyStore(ctx context.Context) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &adminv1.AdoptKeyStoreRequest{}, keysOf, adminv1.KeyServiceClient.AdoptKeyStore)
	return err
}

// AddClusterKey is the step of "wpd key rotate --new-data-keys" that gives one node the new cluster key.
func (a *Admin) AddClusterKey(ctx context.Context, r *adminv1.AddClusterKeyRequest) error {
	_, err := ask(ctx, poolOf(a.pool), overwriting, r, keysOf, adminv1.KeyServiceClient.AddClusterKey)
	return err
}
