package kafka

import (
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/xdg-go/scram"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// The names of the mechanisms.
const (
	scramSHA256 = "SCRAM-SHA-256"
	scramSHA512 = "SCRAM-SHA-512"
)

// scramBytesMax bounds what an exchange keeps for a client that has not logged in.
const scramBytesMax = 4 << 10

// errMalformedSCRAM stands for the library's errors, which quote the client's message.
var errMalformedSCRAM = fmt.Errorf("%w: the SCRAM message is malformed; want one of RFC 5802 without channel binding, of up to %d bytes", api.ErrUnauthenticated, scramBytesMax)

// scramExchange is the server's side of one login by SCRAM-SHA-256 or SCRAM-SHA-512 (RFC 5802), as Kafka clients speak
// them. Package auth has the users, and limits failed logins.
type scramExchange struct {
	authorizer   *auth.Authorizer
	action, peer string
	hash         scram.HashGeneratorFcn

	// The first step sets these.
	conversation             *scram.ServerConversation
	login                    *auth.PasswordLogin
	clientFirst, serverFirst string
}

// newSCRAMExchange begins an exchange with the mechanism scramSHA256 or scramSHA512. action and peer are for the audit log.
func newSCRAMExchange(a *auth.Authorizer, mechanism, action, peer string) *scramExchange {
	x := &scramExchange{authorizer: a, action: action, peer: peer, hash: scram.SHA256}
	if mechanism == scramSHA512 {
		x.hash = scram.SHA512
	}
	return x
}

// Step answers a message of the client. The exchange ends with a proof or an error. Errors: those
// of auth.PasswordLogin.Finish.
func (x *scramExchange) Step(ctx context.Context, message string) (answer string, _ *auth.PasswordProof, err error) {
	if len(message) > scramBytesMax {
		return "", nil, x.deny(errMalformedSCRAM)
	}
	if x.login == nil {
		answer, err = x.first(ctx, message)
		return answer, nil, err
	}
	answer, matched := x.verify(message)
	proof, err := x.login.Finish(ctx, matched)
	if err != nil {
		return "", nil, err
	}
	return answer, proof, nil
}

func (x *scramExchange) deny(err error) error {
	x.authorizer.Denied(x.action, x.peer, err)
	return err
}

func (x *scramExchange) first(ctx context.Context, message string) (string, error) {
	var refusal error
	server, err := x.hash.NewServer(func(user string) (c scram.StoredCredentials, _ error) {
		if x.login, refusal = x.authorizer.BeginPassword(ctx, x.action, x.peer, user); refusal != nil {
			return c, refusal
		}
		c.Salt = x.login.Verifier.Salt()
		c.Iters = secret.Iterations
		c.StoredKey, c.ServerKey = x.login.Verifier.Keys(x.hash().Size())
		return c, nil
	})
	if err != nil {
		return "", err
	}
	x.conversation = server.NewConversation()
	x.clientFirst = message
	x.serverFirst, err = x.conversation.Step(message)
	switch as := x.conversation.AuthzID(); {
	case refusal != nil:
		return "", refusal
	case err != nil:
		return "", x.deny(errMalformedSCRAM)
	case as != "" && as != x.conversation.Username():
		return "", x.deny(auth.ErrOtherUser)
	}
	return x.serverFirst, nil
}

// verify checks the client's final message, and returns the server's.
func (x *scramExchange) verify(message string) (answer string, matched bool) {
	// The library has accepted the first message, so it has these fields: two of the header, the user and the nonce.
	first := strings.Split(x.clientFirst, ",")
	header := base64.StdEncoding.EncodeToString([]byte(first[0] + "," + first[1] + ","))
	nonce, _, _ := strings.Cut(strings.TrimPrefix(x.serverFirst, "r="), ",")

	// Before version 2.6.1, librdkafka puts its own nonce in front of the server's, which already begins
	// with it. The library refuses that, and the proof covers it, so the message cannot be mended.
	repeated := "c=" + header + "," + first[3] + nonce
	if proof, ok := strings.CutPrefix(message, repeated+",p="); ok {
		return x.verifyProof(strings.Join(first[2:], ",")+","+x.serverFirst+","+repeated, proof)
	}
	answer, err := x.conversation.Step(message)
	return answer, err == nil && x.conversation.Valid()
}

// verifyProof checks a ClientProof of an AuthMessage, as section 3 of RFC 5802 defines them.
func (x *scramExchange) verifyProof(authMessage, encoded string) (answer string, matched bool) {
	digest := x.hash()
	clientKey, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(clientKey) != digest.Size() {
		return "", false
	}
	storedKey, serverKey := x.login.Verifier.Keys(digest.Size())
	subtle.XORBytes(clientKey, clientKey, secret.HMAC(x.hash, storedKey, authMessage))
	digest.Write(clientKey)
	if !hmac.Equal(digest.Sum(nil), storedKey) {
		return "", false
	}
	return "v=" + base64.StdEncoding.EncodeToString(secret.HMAC(x.hash, serverKey, authMessage)), true
}
