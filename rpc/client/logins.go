package client

import (
	"context"
	"fmt"
	"time"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

var errPlainPassword = fmt.Errorf("%w: give the password's verifier, not the password", api.ErrInvalid)

// CreateLogin implements logservice.Tokens.
func (s *Service) CreateLogin(ctx context.Context, name string, verifier []byte, c api.TokenConfig) (api.Token, error) {
	if c.Password != "" {
		return api.Token{}, errPlainPassword
	}
	if c.ClientCertificate {
		return api.Token{}, fmt.Errorf("%w: ClientCertificate excludes Certificate, Claim and User", api.ErrInvalid)
	}
	r := &adminv1.CreateLoginRequest{
		Name: sendable(name), Allow: sendableGrants(c.Allow), Certificate: sendable(c.Certificate), User: sendable(c.User), Verifier: verifier,
		LifetimeMicros: lifetimeMicros(c.Lifetime), AppendBytesPerSec: c.AppendBytesPerSec, LogsMax: c.LogsMax, Claim: sendable(c.Claim),
	}
	m, err := ask(ctx, s.pool, nonIdempotent, r, tokensOf, adminv1.TokenServiceClient.CreateLogin)
	if err != nil {
		return api.Token{}, err
	}
	return tokenFrom(m.GetToken()), nil
}

// SetToken implements logservice.Tokens.
func (s *Service) SetToken(ctx context.Context, name string, verifier []byte, c api.TokenChange) (api.Token, error) {
	if c.Password != "" {
		return api.Token{}, errPlainPassword
	}
	r := &adminv1.SetTokenRequest{
		Name: sendable(name), Add: sendableGrants(c.Add), Remove: sendableGrants(c.Remove), Allow: sendableGrants(c.Allow), IfVersion: c.IfVersion,
		AppendBytesPerSec: c.AppendBytesPerSec, LogsMax: c.LogsMax, Verifier: verifier,
	}
	if c.Lifetime != nil {
		r.LifetimeMicros = new(lifetimeMicros(*c.Lifetime))
	}
	m, err := ask(ctx, s.pool, nonIdempotent, r, tokensOf, adminv1.TokenServiceClient.SetToken)
	if err != nil {
		return api.Token{}, err
	}
	return tokenFrom(m.GetToken()), nil
}

func sendableGrants(grants []string) (all []string) {
	for _, grant := range grants {
		all = append(all, sendable(grant))
	}
	return all
}

// lifetimeMicros never rounds to 0, which would mean for ever.
func lifetimeMicros(d time.Duration) int64 {
	if micros := d.Microseconds(); micros != 0 {
		return micros
	}
	return int64(min(d, 1))
}
