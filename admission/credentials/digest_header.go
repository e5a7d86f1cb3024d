package credentials

import (
	"errors"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// maxDigest is the maximum size of a Digest Authorization header in bytes.
const maxDigest = 2 << 10

var (
	errDigestLong        = errors.New("digest too long")
	errDigestMalformed   = errors.New("malformed digest")
	errDigestUnsupported = errors.New("unsupported Digest algorithm or qop")
)

// A digestHeader holds the parameters of a Digest Authorization header (RFC 2617 §3.2.2), with lower-case names.
type digestHeader map[string]string

// response computes the expected request digest (RFC 2617 §3.2.2.1, or RFC 2069 §2.1.2 without qop).
func (d digestHeader) response(ha1, method string) string {
	ha2 := md5Hex(method + ":" + d["uri"])
	if d["qop"] == "" {
		return md5Hex(ha1 + ":" + d["nonce"] + ":" + ha2)
	}
	return md5Hex(strings.Join([]string{ha1, d["nonce"], d["nc"], d["cnonce"], d["qop"], ha2}, ":"))
}

// validate checks that the required parameters are present, and that the algorithm and qop are supported.
func (d digestHeader) validate() error {
	if d["username"] == "" || d["nonce"] == "" || d["uri"] == "" || !isHA1(d["response"]) {
		return errDigestMalformed
	}
	if a, ok := d["algorithm"]; ok && !strings.EqualFold(a, "MD5") {
		return errDigestUnsupported
	}
	switch qop, ok := d["qop"]; {
	case !ok:
		return nil
	case qop != "auth":
		return errDigestUnsupported
	case len(d["nc"]) != 8 || strings.Trim(d["nc"], "0123456789abcdefABCDEF") != "" || d["cnonce"] == "":
		return errDigestMalformed
	}
	return nil
}

// parseDigest parses a Digest Authorization header. It rejects anything ambiguous, such as duplicate parameters, but
// accepts empty list elements (RFC 9110 §5.6.1.2).
func parseDigest(s string) (digestHeader, error) {
	if len(s) > maxDigest {
		return nil, errDigestLong
	}
	scheme, rest, _ := strings.Cut(s, " ")
	if !strings.EqualFold(scheme, "Digest") {
		return nil, errDigestMalformed
	}
	d := digestHeader{}
	for rest = strings.Trim(rest, ", \t"); rest != ""; {
		name, value, after, ok := parseDigestParam(rest)
		if _, twice := d[name]; !ok || twice {
			return nil, errDigestMalformed
		}
		d[name] = value
		after = strings.TrimLeft(after, " \t")
		if after != "" && after[0] != ',' {
			return nil, errDigestMalformed
		}
		rest = strings.TrimLeft(after, ", \t")
	}
	return d, d.validate()
}

// parseDigestParam parses one parameter whose value is a token or a quoted string (RFC 9110 §5.6.2, §5.6.4). Whitespace
// around the equals sign is obsolete but accepted.
func parseDigestParam(s string) (name, value, rest string, ok bool) {
	name, s, ok = strings.Cut(s, "=")
	name = strings.ToLower(strings.TrimRight(name, " \t"))
	if !ok || !httpguts.ValidHeaderFieldName(name) {
		return "", "", "", false
	}
	s = strings.TrimLeft(s, " \t")
	if strings.HasPrefix(s, `"`) {
		value, rest, ok = parseQuoted(s[1:])
		return name, value, rest, ok
	}
	i := strings.IndexAny(s, ", \t")
	if i < 0 {
		i = len(s)
	}
	return name, s[:i], s[i:], httpguts.ValidHeaderFieldName(s[:i])
}

// parseQuoted parses a quoted string after its opening quote, and removes backslash escapes.
func parseQuoted(s string) (value, rest string, ok bool) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '"' {
			return b.String(), s[i+1:], true
		}
		if s[i] == '\\' {
			i++
		}
		if i == len(s) || s[i] < ' ' && s[i] != '\t' || s[i] == 0x7f {
			return "", "", false
		}
		b.WriteByte(s[i])
	}
	return "", "", false
}
