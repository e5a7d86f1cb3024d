// Package auth implements the client side of RTSP authentication: Basic (RFC 7617), and Digest (RFC 7616, RFC 2617)
// with MD5, SHA-256 or SHA-512/256, with and without qop. It does no I/O. The qop "auth-int" is not supported.
package auth

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"

	"weir/proxy/format/wire"
)

// A Client holds the credentials for one server. It is safe for concurrent use. The zero Client has no credentials and
// ignores all challenges.
type Client struct {
	User, Password string

	mu         sync.Mutex
	challenge  *challenge // nil until the server sends one
	nonceCount int        // requests sent with the current nonce
}

// HandleChallenge stores the best challenge of a 401 response, and reports whether the request should be retried. It
// may be called repeatedly: servers may issue a new nonce for each request, or expire one during a session.
func (c *Client) HandleChallenge(h wire.Header) bool {
	if c.User == "" && c.Password == "" {
		return false
	}
	best := bestChallenge(h)
	if best == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.challenge, c.nonceCount = best, 0
	return true
}

// bestChallenge returns the first supported Digest challenge, since servers list theirs by preference (RFC 7616 §3.7).
// Otherwise it returns Basic, or nil.
func bestChallenge(h wire.Header) (best *challenge) {
	for _, field := range h.Values("WWW-Authenticate") {
		for _, ch := range parseChallenges(field) {
			if ch.isDigest() {
				return ch
			}
			best = ch
		}
	}
	return best
}

// Authorization returns the Authorization header for a request, or "" if the server has sent no challenge.
func (c *Client) Authorization(method, uri string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.challenge == nil:
		return ""
	case !c.challenge.isDigest():
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(c.User+":"+c.Password))
	}
	c.nonceCount++
	return c.digestResponse(method, uri, rand.Text())
}

// digestResponse computes the Digest credentials of RFC 7616 §3.4, or those of RFC 2069 if there is no qop.
func (c *Client) digestResponse(method, uri, cnonce string) string {
	ch := c.challenge
	ha1 := ch.hash(c.User + ":" + ch.realm + ":" + c.Password)
	if ch.session {
		ha1 = ch.hash(ha1 + ":" + ch.nonce + ":" + cnonce)
	}
	ha2 := ch.hash(method + ":" + uri)
	quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(c.User)
	s := fmt.Sprintf(`Digest username="%s", realm="%s", nonce="%s", uri="%s"`, quoted, ch.realm, ch.nonce, uri)
	if ch.qop {
		response := ch.hash(fmt.Sprintf("%s:%s:%08x:%s:auth:%s", ha1, ch.nonce, c.nonceCount, cnonce, ha2))
		s += fmt.Sprintf(`, response="%s", qop=auth, nc=%08x, cnonce="%s"`, response, c.nonceCount, cnonce)
	} else {
		s += fmt.Sprintf(`, response="%s"`, ch.hash(ha1+":"+ch.nonce+":"+ha2))
		if ch.session {
			s += fmt.Sprintf(`, cnonce="%s"`, cnonce)
		}
	}
	if ch.algorithm != "" {
		s += ", algorithm=" + ch.algorithm
	}
	if ch.opaque != "" {
		s += fmt.Sprintf(`, opaque="%s"`, ch.opaque)
	}
	return s
}
