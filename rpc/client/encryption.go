package client

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Eraser = (*Service)(nil)

// requireEncryption refuses a node that would ignore a request to encrypt or to erase.
func (s *Service) requireEncryption(ctx context.Context) error {
	a, err := askLog(ctx, s.pool, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
	if err != nil || a.GetKnowsEncryption() {
		return err
	}
	return fmt.Errorf("%w: node %s runs version %s, which has no encrypted logs: upgrade it", api.ErrForbidden, a.GetNodeId(), a.GetVersion())
}

// withEncryption is withConfig for an encrypted log. A node that knows it knows all other fields.
func (s *Service) withEncryption(ctx context.Context, call func() (*logv1.Log, error)) (api.LogInfo, error) {
	if err := s.requireEncryption(ctx); err != nil {
		return api.LogInfo{}, err
	}
	m, err := call()
	if err == nil && !m.GetConfig().GetEncrypt() {
		err = fmt.Errorf("%w: a node of an older version stored log %q without encryption: delete it before anything is appended", api.ErrUncertain, m.GetName())
	}
	return s.logOf(m, err)
}

// Erase implements api.Eraser.
func (s *Service) Erase(ctx context.Context, log fragment.LogID) error {
	if err := s.requireEncryption(ctx); err != nil {
		return err
	}
	// An older node of the same cluster would just delete the log. Such a cluster has no encrypted ones.
	info, err := s.Info(ctx, log)
	if err != nil {
		return err
	}
	if !info.Config.Encrypt {
		return fmt.Errorf("%w: log %q is not encrypted, so it has no key to destroy; it was not deleted", api.ErrInvalid, info.Name)
	}
	_, err = askLog(ctx, s.pool, nonIdempotent, &logv1.DeleteLogRequest{LogId: uint64(log), Erase: true}, logv1.LogServiceClient.DeleteLog)
	return err
}

func keysOf(c *conn) adminv1.KeyServiceClient { return adminv1.NewKeyServiceClient(c) }

// EraseKey destroys the key of a deleted log. It succeeds if the key is gone already. Errors:
// api.ErrInvalid (a log needs the key), api.ErrKey, api.ErrUnavailable, api.ErrUncertain.
func (a *Admin) EraseKey(ctx context.Context, id fragment.KeyID) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &adminv1.EraseKeyRequest{KeyId: id.String()}, keysOf, adminv1.KeyServiceClient.EraseKey)
	return err
}

// KeyStore describes the node's key store. An older node answers with api.ErrInvalid.
func (a *Admin) KeyStore(ctx context.Context) (*adminv1.GetKeyStoreResponse, error) {
	return ask(ctx, poolOf(a.pool), idempotent, &adminv1.GetKeyStoreRequest{}, keysOf, adminv1.KeyServiceClient.GetKeyStore)
}

// AdoptKeyStore makes the node's cluster the only one that may create and erase keys in its key
// store. Errors: *api.LevelError, api.ErrKey, api.ErrUnavailable, api.ErrUncertain.
func (a *Admin) AdoptKeyStore(ctx context.Context) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &adminv1.AdoptKeyStoreRequest{}, keysOf, adminv1.KeyServiceClient.AdoptKeyStore)
	return err
}

// AddClusterKey is the step of "wpd key rotate --new-data-keys" that gives one node the new cluster key.
func (a *Admin) AddClusterKey(ctx context.Context, r *adminv1.AddClusterKeyRequest) error {
	_, err := ask(ctx, poolOf(a.pool), overwriting, r, keysOf, adminv1.KeyServiceClient.AddClusterKey)
	return err
}
