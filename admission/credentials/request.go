package credentials

import (
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/traffic/roster"
)

const (
	// maxToken is the maximum length of a token in bytes. Entra ID lists up to 200 groups in a JWT, which then has
	// about 12 KiB.
	maxToken = 16 << 10
	// maxLogin is the maximum length of a user name or password in bytes.
	maxLogin = 4096
	// maxAuthorization is the maximum length of a Basic or Digest Authorization header in bytes.
	maxAuthorization = 8192
)

// requestCredentials holds the credentials that one request presents.
type requestCredentials struct {
	token          string // empty if there is none
	tokenInHeader  bool   // token came from the Authorization header
	tokenInURL     bool   // token came from the query or the path
	basic          bool   // user and password came from Basic authentication
	user, password string
	digest         bool // the Authorization header uses Digest
}

func (c *requestCredentials) isPresent() bool { return c.token != "" || c.basic || c.digest }

// probeValue is the credential with which a lower tier tests whether its origin verifies credentials. See
// WithWrongCredentials in the cache.
const probeValue = "0"

// isGuess reports whether the credentials, if they are wrong, count toward a ban. authorization is that header.
func (c *requestCredentials) isGuess(authorization string) bool {
	hasToken := c.token != "" && c.token != probeValue
	hasDigest := c.digest && !strings.EqualFold(authorization, "Digest "+probeValue)
	return hasToken || hasDigest || c.user+c.password != ""
}

// isInHeader reports whether there are credentials in the Authorization header or in a cookie.
func (c *requestCredentials) isInHeader() bool {
	return c.basic || c.digest || c.token != "" && !c.tokenInURL
}

// parseCredentials extracts the credentials of a request. query is the original query, and names are its token
// parameters. A token in the path overrides all others, and the cookie is used only if there is no other. It returns
// Unauthorized for an invalid token, and BadRequest for more than one (RFC 6750 §2).
func parseCredentials(v *proxy.Viewer, query string, names []string, cookie string) (s requestCredentials, err error) {
	queryToken, n := TokenFromQuery(query, names, v.Protocol == "rtsp")
	s.parseAuthorization(v.Authorization)
	// A redirect puts a token in place of the header, which some clients send again.
	isInBoth := n > 0 && s.token != "" && !roster.IsRedirected(v)
	switch {
	case v.PathToken != "":
		s = requestCredentials{token: v.PathToken, tokenInURL: true, tokenInHeader: s.tokenInHeader}
	case n > 1 || isInBoth:
		return s, refuse(proxy.BadRequest, "request has more than one token")
	case n > 0:
		s.token, s.tokenInURL = queryToken, true
	case s.token == "" && cookie != "":
		s.token = TokenFromCookie(v.Cookie, cookie)
	}
	if !isValidToken(s.token) {
		return s, refuse(proxy.Unauthorized, "token is longer than 16 KiB or has invalid characters")
	}
	return s, nil
}

// isValidToken reports whether a token is short enough and consists of visible ASCII, so that it is safe in a
// Set-Cookie header.
func isValidToken(token string) bool {
	for i := range len(token) {
		if token[i] <= ' ' || token[i] >= 0x7f {
			return false
		}
	}
	return len(token) <= maxToken
}

// TokenFromQuery returns the last token in a query, and the number of tokens. Empty values are ignored (RFC 6749 §3.1).
// Parameter names are compared without decoding, exactly as when credentials are stripped from the query.
func TokenFromQuery(query string, names []string, rtsp bool) (token string, n int) {
	for more := query != ""; more; {
		var pair string
		pair, query, more = strings.Cut(query, "&")
		name, value, _ := strings.Cut(strings.TrimLeft(pair, " "), "=")
		if !slices.Contains(names, name) {
			continue
		}
		if rtsp { // some players append the track control: "?token=x/trackID=0"
			value, _, _ = strings.Cut(value, "/")
		}
		if value != "" {
			token = unescape(value)
			n++
		}
	}
	return token, n
}

// unescape decodes a query value, or returns it unchanged if that fails. It does not allocate for signed-URL tokens and
// JWTs, which need no escaping.
func unescape(value string) string {
	if !strings.Contains(value, "%") && !strings.Contains(value, "+") {
		return value
	}
	if s, err := url.QueryUnescape(value); err == nil {
		return s
	}
	return value
}

// TokenFromCookie returns the value of the first cookie with the given name, which is the one with the most specific
// path (RFC 6265 §5.4).
func TokenFromCookie(header, name string) string {
	for more := header != ""; more; {
		var pair string
		pair, header, more = strings.Cut(header, ";")
		if n, value, ok := strings.Cut(strings.TrimLeft(pair, " "), "="); ok && n == name {
			return strings.Trim(value, `" `)
		}
	}
	return ""
}

// parseAuthorization parses an Authorization header (RFC 9110 §11.6.2). A malformed header counts as no credentials.
func (c *requestCredentials) parseAuthorization(header string) {
	scheme, text, _ := strings.Cut(header, " ")
	text = strings.Trim(text, " ")
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		c.token, c.tokenInHeader = text, text != ""
	case len(header) > maxAuthorization:
	case strings.EqualFold(scheme, "Digest"):
		c.digest = true
	case strings.EqualFold(scheme, "Basic"):
		c.readBasic(text)
	}
}

// readBasic decodes Basic credentials (RFC 7617 §2). Players that cannot send a token any other way pass it as the user
// name or password.
func (c *requestCredentials) readBasic(text string) {
	plain, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return
	}
	user, password, ok := strings.Cut(string(plain), ":")
	if !ok || len(user) > maxLogin || len(password) > maxLogin {
		return
	}
	c.basic, c.user, c.password = true, user, password
	switch {
	case looksLikeToken(password):
		c.token, c.tokenInHeader = password, true
	case looksLikeToken(user):
		c.token, c.tokenInHeader = user, true
	}
}

// login returns the user name and password of Basic authentication, or of "Bearer user:password". That is MediaMTX's
// form for clients that can only send a token, such as OBS over WHIP.
func (c *requestCredentials) login() (user, password string, ok bool) {
	if c.basic || !c.tokenInHeader {
		return c.user, c.password, c.basic
	}
	return strings.Cut(c.token, ":")
}

// looksLikeToken reports whether s has the form of a signed-URL token or a JWT, which a password is unlikely to have.
func looksLikeToken(s string) bool {
	if strings.ContainsFunc(s, func(r rune) bool { return !isBase64URL(r) && r != '.' }) {
		return false
	}
	first, rest, _ := strings.Cut(s, ".")
	switch strings.Count(rest, ".") {
	case 0:
		return first != "" && len(rest) == encodedMACLen
	case 1:
		return strings.HasPrefix(first, "ey") // the start of {" in base64
	}
	return false
}

func isBase64URL(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_'
}
