package kafka

import (
	"context"
	"strings"

	"github.com/wpd-io/wpd/internal/security/auth"
)

func isSCRAM(mechanism string) bool {
	return mechanism == scramSHA256 || mechanism == scramSHA512
}

// saslStep answers a SASL message. The exchange goes on as long as c.mechanism is set.
func (c *conn) saslStep(ctx context.Context, message string) (answer string, err error) {
	var proof *auth.PasswordProof
	switch fields := strings.SplitN(message, "\x00", 4); {
	case isSCRAM(c.mechanism):
		if c.scram == nil {
			c.scram = newSCRAMExchange(c.server.cfg.Auth, c.mechanism, loginAction, c.peer)
		}
		if answer, proof, err = c.scram.Step(ctx, message); proof == nil && err == nil {
			return answer, nil
		}
	case c.mechanism == plain && c.hasPassword(fields):
		proof, err = c.checkPassword(ctx, fields[0], fields[1], fields[2])
	default:
		return "", c.authenticate(ctx, message)
	}
	c.mechanism, c.bareToken = "", false
	c.scram = nil
	if err != nil {
		return "", err
	}
	c.cred.Authorization, c.cred.Password = "", proof
	if err := c.login(ctx); err != nil {
		return "", err
	}
	return answer, nil
}

// hasPassword reports whether the fields of a PLAIN message are a user and its password, and not a token.
func (c *conn) hasPassword(fields []string) bool {
	return len(fields) == 3 && fields[1] != "" && fields[2] != "" && !c.server.cfg.Auth.IsToken(fields[2])
}

func (c *conn) checkPassword(ctx context.Context, as, user, password string) (*auth.PasswordProof, error) {
	if as != "" && as != user {
		c.server.cfg.Auth.Denied(loginAction, c.peer, auth.ErrOtherUser)
		return nil, auth.ErrOtherUser
	}
	login, err := c.server.cfg.Auth.BeginPassword(ctx, loginAction, c.peer, user)
	if err != nil {
		return nil, err
	}
	return login.FinishWith(ctx, password)
}
