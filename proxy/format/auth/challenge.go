package auth

import (
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"strings"
)

// A challenge is a supported WWW-Authenticate challenge: Digest, or Basic if hash is nil.
type challenge struct {
	hash                 func(string) string
	algorithm            string // as the server wrote it; empty if absent
	session              bool   // a "-sess" algorithm: HA1 also covers the nonces (RFC 7616 §3.4.2)
	realm, nonce, opaque string
	qop                  bool // the server offers qop "auth"
}

func (ch *challenge) isDigest() bool { return ch.hash != nil }

// hashes maps the supported Digest algorithms to their functions. RFC 2069 has no algorithm parameter and uses MD5.
var hashes = map[string]func(string) string{
	"":            func(s string) string { sum := md5.Sum([]byte(s)); return hex.EncodeToString(sum[:]) },
	"MD5":         func(s string) string { sum := md5.Sum([]byte(s)); return hex.EncodeToString(sum[:]) },
	"SHA-256":     func(s string) string { sum := sha256.Sum256([]byte(s)); return hex.EncodeToString(sum[:]) },
	"SHA-512-256": func(s string) string { sum := sha512.Sum512_256([]byte(s)); return hex.EncodeToString(sum[:]) },
}

// parseChallenges parses a WWW-Authenticate header, which may hold several challenges (RFC 9110 §11.6.1). It skips
// unsupported ones.
func parseChallenges(s string) (all []*challenge) {
	scheme, params := "", map[string]string{}
	take := func() {
		if ch := newChallenge(scheme, params); ch != nil {
			all = append(all, ch)
		}
	}
	for s != "" {
		var part string
		part, s = cutElement(s)
		if word, rest := cutScheme(part); word != "" { // a new challenge starts
			take()
			scheme, params, part = word, map[string]string{}, rest
		}
		if name, value, ok := strings.Cut(part, "="); ok {
			params[strings.ToLower(strings.TrimSpace(name))] = unquote(strings.TrimSpace(value))
		}
	}
	take()
	return all
}

func newChallenge(scheme string, p map[string]string) *challenge {
	if strings.EqualFold(scheme, "Basic") {
		return &challenge{}
	}
	name, session := strings.CutSuffix(strings.ToUpper(p["algorithm"]), "-SESS")
	hash := hashes[name]
	if !strings.EqualFold(scheme, "Digest") || hash == nil || p["nonce"] == "" {
		return nil
	}
	ch := &challenge{
		hash: hash, algorithm: p["algorithm"], session: session, realm: p["realm"], nonce: p["nonce"],
		opaque: p["opaque"],
	}
	for q := range strings.SplitSeq(p["qop"], ",") {
		ch.qop = ch.qop || strings.EqualFold(strings.TrimSpace(q), "auth")
	}
	if p["qop"] != "" && !ch.qop {
		return nil // only auth-int is offered
	}
	return ch
}

// cutElement splits the first element off a comma-separated list, honoring quotes. Some cameras omit the comma after a
// quoted value, so a closing quote also ends an element.
func cutElement(s string) (first, rest string) {
	quoted := false
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\' && quoted:
			i++
		case s[i] == '"' && quoted:
			return strings.TrimSpace(s[:i+1]), strings.TrimLeft(s[i+1:], ", \t")
		case s[i] == '"':
			quoted = true
		case s[i] == ',' && !quoted:
			return strings.TrimSpace(s[:i]), s[i+1:]
		}
	}
	return strings.TrimSpace(s), ""
}

// cutScheme splits the authentication scheme off a list element. word is empty if the element is only a parameter.
func cutScheme(s string) (word, rest string) {
	word, rest, _ = strings.Cut(s, " ")
	rest = strings.TrimSpace(rest)
	if strings.Contains(word, "=") || strings.HasPrefix(rest, "=") {
		return "", s
	}
	return word, rest
}

// unquote removes the quotes around a value. It keeps escapes, because the value is quoted again in the Authorization
// header.
func unquote(s string) string {
	v, ok := strings.CutPrefix(s, `"`)
	if !ok {
		return s
	}
	for i := 0; i < len(v); i++ {
		switch v[i] {
		case '\\':
			i++
		case '"':
			return v[:i]
		}
	}
	return v
}
