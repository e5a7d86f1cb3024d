package passthrough

import (
	"regexp"
	"slices"
	"strings"

	"weir/proxy/format/wire"
)

// A viewer's Digest login is valid only at the origin that has issued its nonce, and the edge does not know the
// password. A search therefore asks the other origins without it, and the viewer logs in again at one of them.

// isDigest reports whether the value of an Authorization or WWW-Authenticate header has the scheme Digest.
func isDigest(value string) bool {
	return len(value) > 6 && strings.EqualFold(value[:6], "Digest")
}

// hasDigest reports whether a header with the given name has the scheme Digest.
func hasDigest(h wire.Header, name string) bool {
	return slices.ContainsFunc(h, func(f wire.Field) bool {
		return strings.EqualFold(f.Name, name) && isDigest(f.Value)
	})
}

// withoutDigest returns req, or a copy without the viewer's Digest login.
func withoutDigest(req *wire.Request) *wire.Request {
	if !hasDigest(req.Header, "Authorization") {
		return req
	}
	out := *req
	out.Header = withoutHeaders(req.Header, "Authorization")
	return &out
}

// markStale makes a player answer the Digest challenge in res with the password that it has, instead of taking it for a
// rejection (RFC 7616 §3.3).
func markStale(res *wire.Response) {
	editHeader(res.Header, "WWW-Authenticate", func(challenge string) string {
		if !isDigest(challenge) {
			return challenge
		}
		return staleParameter.ReplaceAllString(challenge, "") + ", stale=true"
	})
}

var staleParameter = regexp.MustCompile(`(?i),\s*stale="?\w+"?`)

// isLastChallenge reports whether res is a Digest challenge for a player that answers only one per request, as ffmpeg
// does.
func isLastChallenge(req *wire.Request, res *wire.Response) bool {
	return hasDigest(res.Header, "WWW-Authenticate") && strings.HasPrefix(req.Header.Get("User-Agent"), "Lavf")
}
