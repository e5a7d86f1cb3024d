// Package auth answers what an RTSP server asks before it lets somebody in: Basic (RFC 7617), and
// Digest (RFC 7616, RFC 2617) with MD5, SHA-256 or SHA-512/256, with and without qop. It is the client's
// side only, and opens no connection. Not there: qop "auth-int", which covers bodies.
package auth

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"

	"weir/proxy/wire"
)

// A Client has credentials for one server. Its methods may be called by several
// goroutines at once; the zero Client has none and answers nothing.
type Client struct {
	User, Password string

	mu         sync.Mutex
	challenge  *challenge // nil before the server has asked
	nonceCount int        // of its nonce
}

// Learn takes the challenges of a 401, and reports whether it is worth while to ask again. A server may
// have a new nonce for each request, or give up one in the middle of a session: then it says 401 again.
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

// preferred is the first Digest that can be answered, since servers name first what they like best
// (RFC 7616 §3.7), or else Basic; nil where there is neither.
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

// Authorization returns the header's value for a request, "" if the server has
// not asked for one.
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

// answer is RFC 7616 §3.4; without qop it is RFC 2069's.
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
