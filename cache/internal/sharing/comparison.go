package sharing

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/cache/keys"
	"weir/proxy/policy/verdict"
	"weir/proxy/traffic/manifest"
)

// This file finds the manifests that are served without a token, but pass one on to their URIs or to a cookie.

// tokensIn returns the parameters of a viewer's query that the key k leaves out, and that the origin may check.
func tokensIn(query string, k keys.Key) (pairs []string) {
	sent := strings.Split(k.Query, "&")
	for pair := range strings.SplitSeq(query, "&") {
		if MayHaveCredential(pair) && !trackingParameters.Has(pair) && !slices.Contains(sent, pair) {
			pairs = append(pairs, pair)
		}
	}
	return pairs
}

// LacksTokens reports whether the viewer has sent such parameters.
func (r *Request) LacksTokens() bool { return r.CanAddQuery() && tokensIn(r.ViewerQuery, r.Key) != nil }

// A comparisonKey names a shared manifest, and a viewer's tokens if the result holds only for those.
type comparisonKey struct{ manifest, tokens string }

// A comparisonState has the channel of a pending comparison, or says until when viewers share the manifest.
type comparisonState struct {
	pending   chan struct{}
	sameUntil time.Time
}

// A Comparison finds out with a viewer's own request whether a manifest passes tokens on.
type Comparison struct {
	m      *Memory
	key    comparisonKey
	shared keys.Key
	tokens []string
	done   chan struct{}
	once   sync.Once
}

// A SharedManifest is a cached manifest, and the query of a viewer that may get it.
type SharedManifest struct {
	Key         keys.Key
	Path, Query string
	Header      http.Header
}

// comparisonFor returns false if the manifest needs no comparison. Where files need tokens, each is compared, since
// the origin may pass on only valid ones.
func (m *Memory) comparisonFor(s SharedManifest) (k comparisonKey, isNeeded bool) {
	tokens := tokensIn(s.Query, s.Key)
	if len(tokens) == 0 {
		return k, false
	}
	f, isWatched := m.folders.Get(folderName(s.Key, s.Path))
	if !isWatched {
		m.folders.Add(folderName(s.Key, s.Path), f)
	}
	if time.Now().Before(f.checksUntil) {
		return comparisonKey{s.Key.Stream(), strings.Join(tokens, "&")}, true
	}
	isFile := s.Header["Last-Modified"] != nil
	return comparisonKey{manifest: s.Key.Stream()}, !isFile
}

// IgnoresTokens reports whether the manifest is known to be the same with the viewer's query.
func (m *Memory) IgnoresTokens(s SharedManifest) bool {
	k, isNeeded := m.comparisonFor(s)
	if !isNeeded {
		return true
	}
	state, _ := m.comparisons.Get(k)
	return time.Now().Before(state.sameUntil)
}

// Compare begins a comparison, or returns the channel that is closed at the end of a pending one.
func (m *Memory) Compare(s SharedManifest) (c *Comparison, pending <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	k, _ := m.comparisonFor(s)
	if state, _ := m.comparisons.Get(k); state.pending != nil {
		return nil, state.pending
	}
	c = &Comparison{m: m, key: k, shared: s.Key, tokens: tokensIn(s.Query, s.Key), done: make(chan struct{})}
	m.comparisons.Add(k, comparisonState{pending: c.done})
	return c, nil
}

// End records the response to the viewer's own request, and reports whether the shared manifest is as good. text is nil
// if the response has no manifest.
func (c *Comparison) End(text []byte, setsCookie bool) (isSame bool) {
	switch {
	case text == nil:
	case setsCookie || hasSecret(text, c.tokens) || slices.ContainsFunc(manifest.Queries(text, 3), MayHaveCredential):
		c.m.RequireQuery(c.shared)
	default:
		c.finish(GroupTTL)
		return true
	}
	c.finish(0)
	return false
}

// IsForAll reports whether the result will hold for all viewers, because no file in the folder has needed a token.
func (c *Comparison) IsForAll() bool { return c.key.tokens == "" }

// Skip lets viewers share the manifest, because its files need no tokens.
func (c *Comparison) Skip() { c.finish(GroupTTL) }

// Fail lets viewers share the manifest for a moment, because the origin has not answered. It does nothing after End.
func (c *Comparison) Fail() { c.finish(verdict.RetryDelay) }

func (c *Comparison) finish(sameFor time.Duration) {
	c.once.Do(func() {
		c.m.comparisons.Add(c.key, comparisonState{sameUntil: time.Now().Add(sameFor)})
		close(c.done)
	})
}
