package server

import (
	"context"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// tokenService is wpd.admin.v1.TokenService.
type tokenService struct {
	adminv1.UnimplementedTokenServiceServer
	tokens logservice.Tokens
}

func (s *tokenService) CreateToken(ctx context.Context, r *adminv1.CreateTokenRequest) (*adminv1.CreateTokenResponse, error) {
	t, err := s.tokens.CreateToken(ctx, r.GetName(), r.GetSecretHash(), r.GetLinkKey(), api.TokenConfig{
		Allow: r.GetAllow(), ClientCertificate: r.GetClientCertificate(), AppendBytesPerSec: r.GetAppendBytesPerSec(), LogsMax: r.GetLogsMax(),
		Lifetime: lifetimeFrom(r.GetLifetimeMicros()),
	})
	return &adminv1.CreateTokenResponse{Token: tokenTo(t)}, err
}

func (s *tokenService) ListTokens(ctx context.Context, r *adminv1.ListTokensRequest) (*adminv1.ListTokensResponse, error) {
	page, err := s.tokens.ListTokens(ctx, r.GetAfter())
	m := &adminv1.ListTokensResponse{}
	for _, t := range page {
		m.Tokens = append(m.Tokens, tokenTo(t))
	}
	return m, err
}

func (s *tokenService) RevokeToken(ctx context.Context, r *adminv1.RevokeTokenRequest) (*adminv1.RevokeTokenResponse, error) {
	return &adminv1.RevokeTokenResponse{}, s.tokens.RevokeToken(ctx, r.GetName())
}

func (s *tokenService) ResumeToken(ctx context.Context, r *adminv1.ResumeTokenRequest) (*adminv1.ResumeTokenResponse, error) {
	return &adminv1.ResumeTokenResponse{}, s.tokens.ResumeToken(ctx, r.GetName())
}

func tokenTo(t api.Token) *adminv1.Token {
	m := &adminv1.Token{
		Name: t.Name, Allow: t.Allow, ClientCertificate: t.ClientCertificate, State: string(t.State),
		CreatedMicros: t.Created.UnixMicro(), AppendBytesPerSec: t.AppendBytesPerSec, LogsMax: t.LogsMax, Logs: t.Logs,
		Certificate: t.Certificate, User: t.User, Claim: t.Claim, Version: t.Version,
	}
	if !t.Expires.IsZero() {
		m.ExpiresMicros = t.Expires.UnixMicro()
	}
	return m
}
