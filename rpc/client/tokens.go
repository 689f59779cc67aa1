package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

func tokensOf(c *conn) adminv1.TokenServiceClient { return adminv1.NewTokenServiceClient(c) }

// sendable replaces what protobuf cannot carry. The node then refuses the text with the reason.
func sendable(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// CreateToken implements logservice.Tokens.
func (s *Service) CreateToken(ctx context.Context, name string, secretHash, linkKey []byte, c api.TokenConfig) (api.Token, error) {
	if c.Certificate != "" || c.User != "" || c.Password != "" || c.Claim != "" {
		return api.Token{}, fmt.Errorf("%w: a token with a subject, a claim or a user needs CreateLogin", api.ErrInvalid)
	}
	r := &adminv1.CreateTokenRequest{
		Name: sendable(name), Allow: sendableGrants(c.Allow), SecretHash: secretHash, LinkKey: linkKey, ClientCertificate: c.ClientCertificate,
		LifetimeMicros: lifetimeMicros(c.Lifetime), AppendBytesPerSec: c.AppendBytesPerSec, LogsMax: c.LogsMax,
	}
	m, err := ask(ctx, s.pool, nonIdempotent, r, tokensOf, adminv1.TokenServiceClient.CreateToken)
	if err != nil {
		return api.Token{}, err
	}
	return tokenFrom(m.GetToken()), nil
}

// ListTokens implements logservice.Tokens.
func (s *Service) ListTokens(ctx context.Context, after string) (page []api.Token, err error) {
	m, err := ask(ctx, s.pool, idempotent, &adminv1.ListTokensRequest{After: sendable(after)}, tokensOf, adminv1.TokenServiceClient.ListTokens)
	for _, t := range m.GetTokens() {
		if t.GetName() <= after {
			return nil, protocolErrorf("tokens that are not in order")
		}
		page, after = append(page, tokenFrom(t)), t.GetName()
	}
	return page, err
}

// RevokeToken implements logservice.Tokens.
func (s *Service) RevokeToken(ctx context.Context, name string) error {
	_, err := ask(ctx, s.pool, nonIdempotent, &adminv1.RevokeTokenRequest{Name: sendable(name)}, tokensOf, adminv1.TokenServiceClient.RevokeToken)
	return err
}

// ResumeToken implements logservice.Tokens.
func (s *Service) ResumeToken(ctx context.Context, name string) error {
	_, err := ask(ctx, s.pool, nonIdempotent, &adminv1.ResumeTokenRequest{Name: sendable(name)}, tokensOf, adminv1.TokenServiceClient.ResumeToken)
	return err
}

func tokenFrom(m *adminv1.Token) api.Token {
	t := api.Token{
		Name: m.GetName(), Allow: m.GetAllow(), ClientCertificate: m.GetClientCertificate(), State: api.TokenState(m.GetState()),
		Created: time.UnixMicro(m.GetCreatedMicros()).UTC(), AppendBytesPerSec: m.GetAppendBytesPerSec(), LogsMax: m.GetLogsMax(), Logs: m.GetLogs(),
		Certificate: m.GetCertificate(), User: m.GetUser(), Claim: m.GetClaim(), Version: m.GetVersion(),
	}
	if us := m.GetExpiresMicros(); us != 0 {
		t.Expires = time.UnixMicro(us).UTC()
	}
	return t
}
