package source

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Error is a failure of a request to the source.
type Error struct{ Err error }

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// errCredentials is an OAuth provider's refusal of the client.
var errCredentials = errors.New("check the client's id, secret and scope")

var refusals = []error{
	kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState, errCredentials,
	kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed,
}

// Refused reports whether the source has refused the login, or the login lacks a permission.
func Refused(err error) bool {
	return slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) || refusesCertificate(err)
}

// refusesCertificate looks at the text of a broker's TLS alert, because package tls does not export its type.
func refusesCertificate(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate")
}

// CertificateAdvice says what to do if a broker's certificate has failed the verification. It is empty for any other error.
func CertificateAdvice(err error) string {
	const skipNames = "an empty ssl.endpoint.identification.algorithm in --from-config verifies all but the name"
	if wrongHost, ok := errors.AsType[x509.HostnameError](err); ok {
		if c := wrongHost.Certificate; len(c.DNSNames) == 0 && len(c.IPAddresses) == 0 {
			return "the broker's certificate has only a common name, which wpd does not take for a host name: " +
				"give the brokers certificates with subject alternative names; " + skipNames
		}
		return "reach the brokers under names that their certificates have; " + skipNames
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return "give the brokers' authority as ssl.truststore.location or ssl.ca.location in --from-config"
	}
	if errors.As(err, new(x509.CertificateInvalidError)) || errors.As(err, new(*tls.CertificateVerificationError)) {
		return "the broker's certificate is not valid: renew it, or check this machine's clock"
	}
	return ""
}

// Transient reports whether a broker's error code may pass without an operator. As for Kafka's own consumer, that
// includes UNKNOWN_SERVER_ERROR, which is the answer to any failed read from tiered storage.
func Transient(err error) bool {
	return kerr.IsRetriable(err) || errors.Is(err, kerr.UnknownServerError)
}
