package wpd

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/rpc/client"
)

const linkLifetimeDefault = 15 * time.Minute

// Link returns a signed URL that lets a browser read the log of that name over HTTP, without a token. baseURL is where the
// browser reaches the HTTP API, such as https://logs.example.com. The lifetime is at most 7 days, and 0 means 15 minutes.
//
// The link allows no more than the client's token, and ends with it. Nothing is stored, and only the first link of a token
// asks a node. The log need not exist. Errors: ErrInvalid, also if the client has no secret of a stored token, or if that
// token was created below feature level 9.
func (c *Client) Link(ctx context.Context, baseURL, name string, lifetime time.Duration) (string, error) {
	if name == "" {
		return "", fmt.Errorf("%w: a link needs the name of a log", ErrInvalid)
	}
	path := url.URL{Path: "/v1/entries/" + name}
	return c.signLink(ctx, baseURL, path.EscapedPath()+"?", secret.Link{Log: name}, lifetime)
}

// PrefixLink is like [Client.Link], for all logs whose names begin with a prefix. The prefix must not be empty.
func (c *Client) PrefixLink(ctx context.Context, baseURL, prefix string, lifetime time.Duration) (string, error) {
	if prefix == "" {
		return "", fmt.Errorf("%w: a link needs a prefix that is not empty, such as chat/", ErrInvalid)
	}
	return c.signLink(ctx, baseURL, "/v1/entries?prefix="+url.QueryEscape(prefix)+"&", secret.Link{Prefix: prefix}, lifetime)
}

// signLink returns the URL of a link. The route ends where a parameter can follow.
func (c *Client) signLink(ctx context.Context, baseURL, route string, link secret.Link, lifetime time.Duration) (string, error) {
	if err := cmp.Or(c.check(), checkBaseURL(baseURL)); err != nil {
		return "", err
	}
	if lifetime < 0 || lifetime > secret.LinkLifetimeMax {
		return "", fmt.Errorf("%w: the link's lifetime is %v; want at most %v, or 0 for %v", ErrInvalid, lifetime, secret.LinkLifetimeMax, linkLifetimeDefault)
	}
	remote, ok := c.service.(*client.Service)
	if !ok {
		return "", client.ErrNoLinkSecret
	}
	expires := time.Now().Add(cmp.Or(lifetime, linkLifetimeDefault))
	link.Expires = expires.Add(time.Second - 1).Unix() // rounded up
	jwt, err := remote.SignLink(ctx, link)
	if err != nil {
		return "", err
	}
	return strings.TrimRight(baseURL, "/") + route + secret.LinkParameter + "=" + jwt, nil
}

// checkBaseURL does not quote the URL, which may have a password or an earlier link in it.
func checkBaseURL(baseURL string) error {
	u, err := url.Parse(baseURL)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
	if !isHTTP || u.User != nil || strings.ContainsAny(baseURL, "?#") {
		return fmt.Errorf("%w: a link's base URL must be that of the HTTP API, without a user or a query, such as https://logs.example.com", ErrInvalid)
	}
	return nil
}
