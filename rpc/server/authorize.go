package server

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// answersAccepted reports whether a stream is not cut off when its token ends. Its handler checks the token, and
// still answers the batches or the upload that it has accepted.
func (m *method) answersAccepted() bool {
	switch m.name {
	case "wpd.log.v1.LogService/Append", "wpd.log.v1.EntryService/AppendStream",
		"wpd.log.v1.TransferService/WriteSnapshot", "wpd.log.v1.TransferService/AppendValue":
		return true
	}
	return false
}

// authorize applies the call's rule, as far as that needs no request.
func (c *call) authorize(ctx context.Context, md metadata.MD) (err error) {
	if c.s.cfg.Auth == nil {
		return nil
	}
	cred := auth.Credentials{Authorization: strings.Join(md.Get("authorization"), ","), Forwarded: rpc.Forwarded(ctx), Peer: c.from()}
	if c.conn != nil {
		cred.Certificate, _ = certs.PeerOf(c.conn.tls)
	}
	if c.local != nil {
		cred = *c.local
	}
	c.auth, err = c.s.cfg.Auth.Begin(ctx, c.m.name, cred)
	if c.conn != nil && errors.Is(err, api.ErrNotAllowed) {
		c.s.throttle(c.conn, true)
	}
	return err
}

// maySend keeps a stream from sending after its token has ended, also before the watch notices.
func (c *call) maySend() error {
	if c.m.answersAccepted() {
		return nil
	}
	return c.auth.Valid()
}

// audit passes the call's result to the audit log.
func (c *call) audit(code codes.Code, err error) {
	if c.auth == nil && (code == codes.Unauthenticated || code == codes.PermissionDenied) {
		c.s.cfg.Auth.Denied(c.m.name, c.from(), errors.New(status.Convert(err).Message()))
	}
	c.auth.End(err)
}
