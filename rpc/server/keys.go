package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/internal/keys"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// keyService is wpd.admin.v1.KeyService.
type keyService struct {
	adminv1.UnimplementedKeyServiceServer
	keys keys.Eraser
}

func (s *keyService) EraseKey(ctx context.Context, r *adminv1.EraseKeyRequest) (*adminv1.EraseKeyResponse, error) {
	id, err := keys.ParseID(r.GetKeyId())
	if err != nil || id.IsZero() {
		return nil, fmt.Errorf("%w: key_id wants the 32 hexadecimal digits of a key, which wpd key status --all shows", api.ErrInvalid)
	}
	return &adminv1.EraseKeyResponse{}, s.keys.EraseKey(ctx, id)
}
