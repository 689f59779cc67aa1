package auth

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

var errNamelessCertificate = fmt.Errorf("%w: the client certificate has no common name, DNS name or URI, so no token can match it", api.ErrUnauthenticated)

// unmappedError refuses a client certificate that no token stands for.
type unmappedError struct{ cert certs.Peer }

func (e unmappedError) Error() string {
	names := e.cert.Subjects()
	text := fmt.Sprintf("%v: the client certificate with the names %.255q has no permissions; wpd token create NAME --certificate SUBJECT gives it some",
		api.ErrUnauthenticated, names[:min(len(names), 4)])
	if e.cert.HasSeveralCommonNames() {
		text += "; of its common names only the last, most specific one counts"
	}
	return text
}

func (unmappedError) Unwrap() error { return api.ErrUnauthenticated }

// certificate finds the token of a client certificate.
func (a *Authorizer) certificate(ctx context.Context, cert certs.Peer) (*identity, error) {
	id, err := a.findBy(ctx, func() (*identity, error) { return a.matchLocked(cert) })
	if a.cfg.Mode == Optional && cert.Name == "" && errors.As(err, new(unmappedError)) {
		return anonymous, nil
	}
	return id, err
}

// matchLocked refuses a certificate that two tokens match. Neither their union nor one of them is
// what both admins meant. Expired and suspended tokens count, so that a certificate never gets
// other permissions through the passing of time.
func (a *Authorizer) matchLocked(cert certs.Peer) (*identity, error) {
	found := a.stored[certificateKey(cert.Name)]
	for _, subject := range cert.Subjects() {
		switch id := a.stored[subjectKey(subject)]; {
		case id == nil || id == found:
		case found == nil || found.revoked:
			found = id
		case !id.revoked:
			return nil, fmt.Errorf("%w: the client certificate matches both token %q and token %q; revoke one of them", api.ErrUnauthenticated, found.name, id.name)
		}
	}
	if found == nil {
		return nil, unmappedError{cert}
	}
	return found, nil
}
