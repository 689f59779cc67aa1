package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrNoLinkSecret refuses a link to a client that has no secret to sign it with. The root token does not count: it may be weak,
// and a signature would let the link's reader guess it offline.
var ErrNoLinkSecret = fmt.Errorf("%w: a link is signed with the secret of a stored token, and this client has none "+
	"(OIDC, certificates and the root token cannot sign): create a token with wpd token create, and connect with it", api.ErrInvalid)

var errNoLinkKey = fmt.Errorf("%w: this token cannot sign links: once all nodes run 0.9 or later and wpd cluster upgrade has raised "+
	"the feature level to 9, create a new token with wpd token create", api.ErrInvalid)

// linkSigner is a token whose links a node has promised to accept.
type linkSigner struct {
	token string
	key   secret.LinkKey
}

// SignLink returns the JWT of a link to this cluster. Only the first link of each token asks a node.
func (s *Service) SignLink(ctx context.Context, link secret.Link) (string, error) {
	signer, err := s.currentSigner(ctx)
	if err != nil {
		return "", err
	}
	link.Cluster = s.ClusterID()
	return signer.key.Sign(link)
}

func (s *Service) currentSigner(ctx context.Context) (*linkSigner, error) {
	for ctx.Err() == nil {
		token := s.pool.token()
		if !strings.HasPrefix(token, secret.Prefix) {
			return nil, ErrNoLinkSecret
		}
		if known := s.signer.Load(); known != nil && known.token == token {
			return known, nil
		}
		hello, err := askLog(ctx, s.pool, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
		switch {
		case err != nil:
			return nil, err
		case s.pool.token() != token: // the answer may be about either token
			continue
		case !hello.GetSignsLinks():
			return nil, errNoLinkKey
		}
		key, err := secret.NewLinkKey(token)
		if err != nil {
			return nil, err
		}
		signer := &linkSigner{token: token, key: key}
		s.signer.Store(signer)
		return signer, nil
	}
	return nil, ctx.Err()
}
