package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
)

// These are from RFC 5280.
var (
	oidCommonName       = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidAlternativeNames = asn1.ObjectIdentifier{2, 5, 29, 17}
)

// uriTag marks a URI among the subject alternative names.
const uriTag = 6

// HasSeveralCommonNames reports whether the certificate has common names other than Name. Those do not count,
// because they name what many certificates share, such as the container CN=Users of a directory.
func (p Peer) HasSeveralCommonNames() bool {
	return p.leaf != nil && slices.ContainsFunc(p.leaf.Subject.Names, func(n pkix.AttributeTypeAndValue) bool {
		return n.Type.Equal(oidCommonName) && n.Value != p.Name
	})
}

// writtenURIs returns a certificate's URIs as its authority wrote them. Package x509 has them only
// in a normal form, for example with the scheme in lower case.
func writtenURIs(c *x509.Certificate) (uris []string) {
	i := slices.IndexFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidAlternativeNames) })
	if i < 0 || len(c.URIs) == 0 {
		return nil
	}
	var names []asn1.RawValue
	if _, err := asn1.Unmarshal(c.Extensions[i].Value, &names); err != nil {
		return nil // x509 has parsed the same bytes
	}
	for _, n := range names {
		if n.Class == asn1.ClassContextSpecific && n.Tag == uriTag && !n.IsCompound {
			uris = append(uris, string(n.Bytes))
		}
	}
	return uris
}
