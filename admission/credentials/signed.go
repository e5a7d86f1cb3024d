package credentials

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"weir/proxy"
)

const (
	// signedVersion is the first line of every signed payload. It keeps a MAC from being valid for another format
	// version or another use of the key.
	signedVersion = "weir1"
	// publishVersion replaces signedVersion in a token that allows publishing.
	publishVersion = signedVersion + "-publish"
	// liveVersion likewise marks a token that excludes time-shift.
	liveVersion = signedVersion + "-live"
	// signedLines is the number of lines in a payload: version, key ID, expiry in Unix seconds, path, client prefix,
	// class, viewer limit and subject.
	signedLines = 8
	// maxClaimText is the maximum length of Claim.Class and Claim.Subject in bytes.
	maxClaimText = 256
	// maxUntil is the latest expiry: the last second of the year 9999, in Unix time.
	maxUntil = 253402300799
	// maxViewers is the highest value of Claim.Max.
	maxViewers = 1_000_000
)

// tokenEncoding encodes the payload and the MAC. It is strict, so that each token has only one valid form.
var tokenEncoding = base64.RawURLEncoding.Strict()

// encodedMACLen is the length of a MAC in base64.
var encodedMACLen = tokenEncoding.EncodedLen(sha256.Size)

// A Claim describes what a signed URL grants.
type Claim struct {
	Path    string       // path prefix, in the decoded form of proxy.CleanPath
	Until   time.Time    // expiry, rounded down to a second; required
	Addr    netip.Prefix // allowed client addresses; the zero Prefix allows all
	Class   string       // priority class; empty for the lowest
	Subject string       // user name; empty if anonymous
	Max     int          // limit on concurrent viewers per Subject, or per token if anonymous; 0 means none
	Publish bool         // the token allows publishing instead of viewing

	LiveOnly bool // the token does not allow time-shift
}

// Sign returns the token for a signed URL: the payload and its HMAC-SHA256, each in unpadded base64url (RFC 4648 §5),
// joined by a dot. keys is the content of a key file. kid selects a key, or the first one if it is empty.
func Sign(keys []byte, kid string, c Claim) (token string, err error) {
	ring, err := parseKeys(keys)
	if err != nil {
		return "", err
	}
	k, ok := ring[0], true
	if kid != "" {
		k, ok = ring.find(kid)
	}
	if !ok {
		return "", fmt.Errorf("unknown key ID %q; the file has %s", kid, ring.ids())
	}
	return k.sign(c)
}

// ErrNoKeys means that an Authenticator has no keys for signed URLs.
var ErrNoKeys = errors.New("signed links and publishing keys need a key file; set -admission.keys")

// Sign is like the function [Sign], with the first of Options.Keys.
func (c *Authenticator) Sign(claim Claim) (token string, err error) {
	if c == nil || c.keys == nil {
		return "", ErrNoKeys
	}
	return c.keys.Get()[0].sign(claim)
}

// Inspect verifies a signed-URL token or a JWT, which need not be valid now, and returns its claim and its
// Grant.TokenID.
func (c *Authenticator) Inspect(token string) (claim Claim, id string, err error) {
	switch {
	case c != nil && c.jwt != nil && strings.Count(token, ".") == 2:
		return c.jwt.inspect(token)
	case c == nil || c.keys == nil:
		return claim, "", ErrNoKeys
	}
	claim, mac, err := c.keys.Get().open(token)
	return claim, tokenID(mac), err
}

// tokenID returns a name for a token that reveals nothing of its MAC.
func tokenID(mac []byte) string {
	sum := sha256.Sum256(mac)
	return hex.EncodeToString(sum[:8])
}

func (k signingKey) sign(c Claim) (token string, err error) {
	if err := c.check(); err != nil {
		return "", err
	}
	text := c.payload(k.id)
	return tokenEncoding.EncodeToString(text) + "." + tokenEncoding.EncodeToString(k.mac(text)), nil
}

// check returns all validation errors of the claim.
func (c Claim) check() error {
	errs := []error{checkClaimPath(c.Path)}
	bad := func(is bool, format string, args ...any) {
		if is {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	at := c.Until.Unix()
	bad(at <= 0 || at > maxUntil, "the token needs an expiry between the years 1970 and 9999")
	bad(c.Addr.Addr().Is4In6(), "addresses %v: write them as IPv4", c.Addr)
	bad(c.Addr.Addr().Zone() != "", "addresses %v: must not have an IPv6 zone", c.Addr)
	bad(!isClaimText(c.Class), "class %.40q: must be at most %d bytes of text", c.Class, maxClaimText)
	bad(!isClaimText(c.Subject), "subject %.40q: must be at most %d bytes of text", c.Subject, maxClaimText)
	bad(c.Publish && c.LiveOnly, "a token for publishing cannot be live-only")
	bad(c.Max < 0 || c.Max > maxViewers, "viewer limit %d: must be from 0 (no limit) to %d", c.Max, maxViewers)
	return errors.Join(errs...)
}

// checkClaimPath rejects a path that is not canonical, because it would never match a request. The path is decoded,
// so a percent sign is part of a name.
func checkClaimPath(p string) error {
	clean, err := proxy.CleanPath((&url.URL{Path: p}).EscapedPath())
	switch {
	case err != nil:
		return fmt.Errorf("path %.100q: %w", p, err)
	case clean != p:
		return fmt.Errorf("path %q: write it as %q", p, clean)
	}
	return nil
}

func isClaimText(s string) bool {
	return len(s) <= maxClaimText && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// payload returns the text to sign, with one field per line. check ensures that no field contains a newline.
func (c Claim) payload(kid string) []byte {
	version, from := signedVersion, ""
	if c.Publish {
		version = publishVersion
	} else if c.LiveOnly {
		version = liveVersion
	}
	if c.Addr.IsValid() {
		from = c.Addr.Masked().String()
	}
	return []byte(strings.Join([]string{
		version, kid, strconv.FormatInt(c.Until.Unix(), 10), c.Path, from, c.Class,
		strconv.Itoa(c.Max), c.Subject,
	}, "\n"))
}

// verify returns the grant of a signed-URL token. It returns Unauthorized if the token is invalid, and Forbidden if it
// has expired.
func (k keyring) verify(token string, now time.Time) (*Grant, error) {
	c, mac, err := k.open(token)
	if err != nil {
		return nil, err
	}
	if !now.Before(c.Until) {
		return nil, refuse(proxy.Forbidden, "signed token has expired")
	}
	return c.grant(token, mac), nil
}

// open returns the claim and the MAC of a token whose signature is valid.
func (k keyring) open(token string) (c Claim, mac []byte, err error) {
	text, mac := splitSigned(token)
	if text == nil {
		return c, nil, refuse(proxy.Unauthorized, "not a signed token")
	}
	version, rest, _ := strings.Cut(string(text), "\n")
	id, _, _ := strings.Cut(rest, "\n")
	key, ok := k.find(id)
	switch {
	case version != signedVersion && version != publishVersion && version != liveVersion:
		return c, nil, refuse(proxy.Unauthorized, "signed token has an unsupported version")
	case !ok:
		return c, nil, refuse(proxy.Unauthorized, "signed token has an unknown key ID")
	case !hmac.Equal(mac, key.mac(text)):
		return c, nil, refuse(proxy.Unauthorized, "signed token has an invalid signature")
	}
	if c, err = parseClaim(string(text)); err != nil {
		return c, nil, refuse(proxy.Unauthorized, "signed token has an invalid payload")
	}
	return c, mac, nil
}

// maxSignedToken is the maximum length of a signed-URL token in bytes, which edges of all releases accept.
const maxSignedToken = 4 << 10

// splitSigned decodes a token into its payload and MAC. It returns nil if the token is malformed.
func splitSigned(token string) (text, mac []byte) {
	head, tail, _ := strings.Cut(token, ".")
	if len(token) > maxSignedToken || len(tail) != encodedMACLen {
		return nil, nil
	}
	text, err := tokenEncoding.DecodeString(head)
	if err != nil || tokenEncoding.EncodedLen(len(text)) != len(head) {
		return nil, nil // the decoder skips newlines, which the length check detects
	}
	mac, err = tokenEncoding.DecodeString(tail)
	if err != nil || len(mac) != sha256.Size {
		return nil, nil
	}
	return text, mac
}

// parseClaim parses the payload of a signed-URL token.
func parseClaim(text string) (c Claim, err error) {
	line := strings.Split(text, "\n")
	if len(line) != signedLines {
		return c, errors.New("wrong number of fields")
	}
	at, err := strconv.ParseInt(line[2], 10, 64)
	if err != nil {
		return c, err
	}
	if line[4] != "" {
		if c.Addr, err = netip.ParsePrefix(line[4]); err != nil {
			return c, err
		}
	}
	if c.Max, err = strconv.Atoi(line[6]); err != nil {
		return c, err
	}
	c.Until, c.Path, c.Class, c.Subject = time.Unix(at, 0), line[3], line[5], line[7]
	c.Publish, c.LiveOnly = line[0] == publishVersion, line[0] == liveVersion
	return c, c.check()
}

func (c Claim) grant(token string, mac []byte) *Grant {
	g := &Grant{
		Subject: c.Subject, class: c.Class, Max: c.Max,
		scope: PathPrefixes{c.Path}, clientPrefix: c.Addr, Until: c.Until,
		Token: token, TokenID: tokenID(mac), Path: c.Path, isLiveOnly: c.LiveOnly,
	}
	if c.Publish {
		g.scope, g.publish = PathPrefixes{}, g.scope
	}
	if g.Max > 0 && g.Subject == "" {
		g.Subject = "url-" + hex.EncodeToString(mac[:6])
	}
	return g
}
