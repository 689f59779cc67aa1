package server

import (
	"context"
	"math"
	"time"

	"github.com/wpd-io/wpd/internal/security/auth"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

func (s *tokenService) CreateLogin(ctx context.Context, r *adminv1.CreateLoginRequest) (*adminv1.CreateLoginResponse, error) {
	t, err := s.tokens.CreateLogin(ctx, r.GetName(), r.GetVerifier(), api.TokenConfig{
		Allow: r.GetAllow(), Certificate: r.GetCertificate(), User: r.GetUser(), Claim: r.GetClaim(),
		Lifetime: lifetimeFrom(r.GetLifetimeMicros()), AppendBytesPerSec: r.GetAppendBytesPerSec(), LogsMax: r.GetLogsMax(),
	})
	return &adminv1.CreateLoginResponse{Token: tokenTo(t)}, err
}

func (s *tokenService) SetToken(ctx context.Context, r *adminv1.SetTokenRequest) (*adminv1.SetTokenResponse, error) {
	change := api.TokenChange{
		Add: r.GetAdd(), Remove: r.GetRemove(), Allow: r.GetAllow(), IfVersion: r.GetIfVersion(),
		AppendBytesPerSec: r.AppendBytesPerSec, LogsMax: r.LogsMax,
	}
	if r.LifetimeMicros != nil {
		change.Lifetime = new(lifetimeFrom(r.GetLifetimeMicros()))
	}
	if len(r.GetVerifier()) > 0 {
		auth.From(ctx).Audit("new_password", true) // the audit log leaves out the verifier
	}
	t, err := s.tokens.SetToken(ctx, r.GetName(), r.GetVerifier(), change)
	return &adminv1.SetTokenResponse{Token: tokenTo(t)}, err
}

func lifetimeFrom(micros int64) time.Duration {
	const microsMax = math.MaxInt64 / 1000
	return time.Duration(min(max(micros, -microsMax), microsMax)) * time.Microsecond
}
