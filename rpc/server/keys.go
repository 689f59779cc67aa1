package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/internal/security/keys"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// Keys is the calls on the node's key store.
type Keys interface {
	keys.Eraser
	KeyStore(ctx context.Context) (*adminv1.GetKeyStoreResponse, error)
	AdoptKeyStore(ctx context.Context) error
	AddClusterKey(ctx context.Context, sealed []byte, write bool) error
}

// keyService is wpd.admin.v1.KeyService.
type keyService struct {
	adminv1.UnimplementedKeyServiceServer
	keys Keys
}

func (s *keyService) EraseKey(ctx context.Context, r *adminv1.EraseKeyRequest) (*adminv1.EraseKeyResponse, error) {
	id, err := keys.ParseID(r.GetKeyId())
	if err != nil || id.IsZero() {
		return nil, fmt.Errorf("%w: key_id wants the 32 hexadecimal digits of a key, which wpd key status --all shows", api.ErrInvalid)
	}
	return &adminv1.EraseKeyResponse{}, s.keys.EraseKey(ctx, id)
}

func (s *keyService) GetKeyStore(ctx context.Context, _ *adminv1.GetKeyStoreRequest) (*adminv1.GetKeyStoreResponse, error) {
	return s.keys.KeyStore(ctx)
}

func (s *keyService) AdoptKeyStore(ctx context.Context, _ *adminv1.AdoptKeyStoreRequest) (*adminv1.AdoptKeyStoreResponse, error) {
	return &adminv1.AdoptKeyStoreResponse{}, s.keys.AdoptKeyStore(ctx)
}

func (s *keyService) AddClusterKey(ctx context.Context, r *adminv1.AddClusterKeyRequest) (*adminv1.AddClusterKeyResponse, error) {
	return &adminv1.AddClusterKeyResponse{}, s.keys.AddClusterKey(ctx, r.GetSealedKey(), r.GetWrite())
}
