package admission

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
)

// MaxTokens bounds the tokens that the admin API may record. Each record is smaller than its token, which has at most
// 16 KiB.
const MaxTokens = 5000

// A TokenRecord describes a signed token that an operator has issued or revoked. It does not contain the token.
type TokenRecord struct {
	ID      string    `json:"id"`
	Path    string    `json:"path"`
	User    string    `json:"user,omitempty"`
	Publish bool      `json:"publish"`
	Until   time.Time `json:"until"`
	Revoked bool      `json:"revoked"`

	LiveOnly bool `json:"live_only,omitempty"`
}

// Covers reports whether the token is for the stream at path.
func (r TokenRecord) Covers(path string) bool { return credentials.PathPrefixes{r.Path}.Allows(path) }

// A tokenTable holds records by ID until their tokens expire. A revocation is final, so records from files, other
// processes and other edges can be merged in any order.
type tokenTable struct {
	byID atomic.Pointer[map[string]TokenRecord] // copy-on-write; nil before the first merge

	mu sync.Mutex // serializes merge
}

func (t *tokenTable) load() map[string]TokenRecord {
	if m := t.byID.Load(); m != nil {
		return *m
	}
	return nil
}

func (t *tokenTable) isRevoked(id string) bool { return id != "" && t.load()[id].Revoked }

func (t *tokenTable) unexpired() map[string]TokenRecord {
	all, now := map[string]TokenRecord{}, time.Now()
	maps.Copy(all, t.load())
	maps.DeleteFunc(all, func(_ string, r TokenRecord) bool { return !now.Before(r.Until) })
	return all
}

func (t *tokenTable) merge(records map[string]TokenRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.unexpired()
	for id, r := range records {
		if !next[id].Revoked {
			next[id] = r
		}
	}
	t.byID.Store(&next)
}

var errRevoked = &proxy.Refusal{
	Reason: proxy.Forbidden, Detail: "the token has been revoked", Err: errors.New("token has been revoked"),
}

// A tokenRef has what is needed to revoke a token that has no record.
type tokenRef struct {
	id    string // empty for other credentials
	until int64  // Unix time
}

func (t tokenRef) expiry() time.Time {
	const year9999 = 253_370_764_800 // JSON has no later times
	if t.id == "" {
		return time.Time{}
	}
	return time.Unix(min(t.until, year9999), 0)
}

// tokenID returns the ID of the token that has authorized v, or "".
func tokenID(v *proxy.Viewer) string {
	if g, ok := v.Grant.(*credentials.Grant); ok {
		return g.TokenID
	}
	return ""
}

// Tokens returns the records of the tokens that have not expired, by ID.
func (g *Gate) Tokens() map[string]TokenRecord { return g.tokens.unexpired() }

// MergeTokens adds records by ID, and disconnects the holders of revoked tokens. The caller bounds the records.
func (g *Gate) MergeTokens(records map[string]TokenRecord) {
	g.tokens.merge(records)
	g.recheckViewers()
}

// ErrNoKeys is the error of SignToken and DescribeToken without Options.Keys.
var ErrNoKeys = credentials.ErrNoKeys

// SignToken signs c with the first of Options.Keys. It also returns the query parameter that carries tokens.
func (g *Gate) SignToken(c Claim) (token, parameter string, err error) {
	p := g.policy()
	token, err = p.credentials.Sign(c)
	return token, p.o.credentials().TokenParameters()[0], err
}

// TakesPathTokens reports whether the path of an HTTP request may begin with a token.
func (g *Gate) TakesPathTokens() bool { return g.policy().o.TokenTransport == "path" }

// DescribeToken verifies a signed token or a JWT, which need not be valid now, and returns a record for it.
func (g *Gate) DescribeToken(token string) (TokenRecord, error) {
	c, id, err := g.policy().credentials.Inspect(token)
	return TokenRecord{
		ID: id, Path: c.Path, User: c.Subject, Publish: c.Publish, Until: c.Until, LiveOnly: c.LiveOnly,
	}, err
}
