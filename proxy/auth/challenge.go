package auth

import (
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"strings"
)

// A challenge is one that we can answer: Digest, or Basic if there is no hash.
type challenge struct {
	hash                 func(string) string
	algorithm            string // as the server writes it, "" if it does not
	session              bool   // the hash of the password covers the nonces, too (RFC 7616 §3.4.2)
	realm, nonce, opaque string
	qop                  bool // "auth" is offered
}

func (ch *challenge) isDigest() bool { return ch.hash != nil }

// hashes are those that we know, by name. RFC 2069 knows one, and names none.
var hashes = map[string]func(string) string{
	"":            func(s string) string { sum := md5.Sum([]byte(s)); return hex.EncodeToString(sum[:]) },
	"MD5":         func(s string) string { sum := md5.Sum([]byte(s)); return hex.EncodeToString(sum[:]) },
	"SHA-256":     func(s string) string { sum := sha256.Sum256([]byte(s)); return hex.EncodeToString(sum[:]) },
	"SHA-512-256": func(s string) string { sum := sha512.Sum512_256([]byte(s)); return hex.EncodeToString(sum[:]) },
}

// parseChallenges reads one WWW-Authenticate, which may hold several (RFC 9110 §11.6.1). Those that
// we cannot answer are left out.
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
		if word, rest := cutScheme(part); word != "" { // another one begins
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
	ch := &challenge{hash: hash, algorithm: p["algorithm"], session: session, realm: p["realm"], nonce: p["nonce"], opaque: p["opaque"]}
	for q := range strings.SplitSeq(p["qop"], ",") {
		ch.qop = ch.qop || strings.EqualFold(strings.TrimSpace(q), "auth")
	}
	if p["qop"] != "" && !ch.qop {
		return nil // auth-int only
	}
	return ch
}

// element cuts the first element off a list; commas between quotes are part of it. Behind a quoted value
// another one may follow without a comma: some cameras write it so.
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

// firstWord is the scheme that an element begins with, "" for one that is a parameter only.
func cutScheme(s string) (word, rest string) {
	word, rest, _ = strings.Cut(s, " ")
	rest = strings.TrimSpace(rest)
	if strings.Contains(word, "=") || strings.HasPrefix(rest, "=") {
		return "", s
	}
	return word, rest
}

// unquoted is a value without its quotes; what is escaped in them is left so, since it is said again
// between quotes.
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
