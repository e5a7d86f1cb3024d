package credentials

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/netip"
	"strconv"
	"strings"

	"github.com/golang-jwt/jwt/v5"

	"weir/proxy"
)

// jwtClaims holds the claims that Weir uses. Path claims are parsed only after the signature has been verified. A null
// path claim counts as present, and allows nothing. Numbers and booleans may be strings, since some providers can add
// no other claims.
type jwtClaims struct {
	jwt.RegisteredClaims
	Subject     stringOrNumber  `json:"sub"`
	ID          stringOrNumber  `json:"jti"`
	Class       string          `json:"class"`
	ClientID    json.RawMessage `json:"client_id"`
	MaxSessions json.Number     `json:"max_sessions"`
	Path        json.RawMessage `json:"path"`
	Paths       json.RawMessage `json:"paths"`
	Permissions json.RawMessage `json:"mediamtx_permissions"`
	Timeshift   json.RawMessage `json:"timeshift"` // if it is present, only true allows time-shift
	IP          string          `json:"ip"`
	Confirm     struct {        // confirmation claim, RFC 7800 §3.1
		IP string `json:"ip"`
	} `json:"cnf"`
}

// A stringOrNumber is a claim that RFC 7519 wants as a string, and that some issuers take from a database's key.
type stringOrNumber string

// UnmarshalJSON implements json.Unmarshaler.
func (s *stringOrNumber) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return json.Unmarshal(text, (*string)(s))
	}
	return json.Unmarshal(text, (*json.Number)(s))
}

// GetAudience implements jwt.Claims. The access tokens of Amazon Cognito have client_id in place of aud.
func (c *jwtClaims) GetAudience() (jwt.ClaimStrings, error) {
	var client string
	if len(c.Audience) == 0 && json.Unmarshal(c.ClientID, &client) == nil {
		return jwt.ClaimStrings{client}, nil
	}
	return c.Audience, nil
}

// grant converts the claims to a Grant. Its errors contain no claim values.
func (c *jwtClaims) grant(token string) (*Grant, error) {
	maxSessions, err := strconv.Atoi(cmp.Or(string(c.MaxSessions), "0"))
	if err != nil || maxSessions < 0 {
		return nil, errors.New("max_sessions is negative or not an integer")
	}
	from, err := c.clientPrefix()
	if err != nil {
		return nil, err
	}
	prefixes, err := c.prefixes()
	if err != nil {
		return nil, err
	}
	g := &Grant{
		Subject: string(c.Subject), class: c.Class, Max: maxSessions,
		clientPrefix: from, Until: c.ExpiresAt.Time, Token: token, Path: "/",
		isLiveOnly: c.Timeshift != nil && strings.Trim(string(c.Timeshift), `"`) != "true",
	}
	// The ID leaves out the signature, because anyone can turn one of ECDSA into a second that is valid too.
	g.TokenID = tokenID([]byte(token[:strings.LastIndexByte(token, '.')+1]))
	if prefixes != nil {
		g.scope = prefixes
	}
	if c.Permissions != nil { // if there is a path claim too, both must allow the path
		g.permissions = parsePermissions(c.Permissions)
		if g.publish = g.permissions.publish; prefixes != nil {
			g.publish = scopeIntersection{prefixes, g.publish}
		}
	}
	if len(prefixes) == 1 {
		g.Path = prefixes[0]
	}
	return g, nil
}

// hasPathClaim reports whether the token restricts the paths that it covers.
func (c *jwtClaims) hasPathClaim() bool {
	return c.Path != nil || c.Paths != nil || c.Permissions != nil
}

// prefixes returns the paths of the path and paths claims, or nil if both are absent.
func (c *jwtClaims) prefixes() (PathPrefixes, error) {
	if c.Path == nil && c.Paths == nil {
		return nil, nil
	}
	var paths []string
	if c.Paths != nil && json.Unmarshal(c.Paths, &paths) != nil {
		return nil, errors.New("paths is not a list of strings")
	}
	if c.Path != nil {
		var path string
		if json.Unmarshal(c.Path, &path) != nil || path == "" {
			return nil, errors.New("path is not a non-empty string")
		}
		paths = append(paths, path)
	}
	prefixes := PathPrefixes{}
	for _, p := range paths {
		clean, err := proxy.CleanPath(p)
		if err != nil || p == "" {
			return nil, errors.New("a path claim has an invalid path")
		}
		prefixes = append(prefixes, clean)
	}
	return prefixes, nil
}

// clientPrefix returns the addresses that the ip or cnf.ip claim binds the token to, or the zero Prefix.
func (c *jwtClaims) clientPrefix() (netip.Prefix, error) {
	text := c.Confirm.IP
	switch {
	case text == "":
		text = c.IP
	case c.IP != "" && c.IP != text:
		return netip.Prefix{}, errors.New("ip and cnf.ip differ")
	}
	if text == "" {
		return netip.Prefix{}, nil
	}
	if p, err := netip.ParsePrefix(text); err == nil {
		return p.Masked(), nil
	}
	a, err := netip.ParseAddr(text)
	if err != nil || a.Zone() != "" {
		return netip.Prefix{}, errors.New("ip is not an address")
	}
	a = a.Unmap()
	return netip.PrefixFrom(a, a.BitLen()), nil
}
