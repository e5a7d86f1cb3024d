package credentials

import (
	"crypto/sha256"
	"encoding/json"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/google/uuid"

	"weir/proxy"
)

// asking is the question that a hook is asked, as MediaMTX would.
func newHookRequest(v *proxy.Viewer, s *requestCredentials, query string) hookRequest {
	q := hookRequest{
		IP: v.Addr.Addr().String(), UserAgent: v.UserAgent, clientAddr: v.Addr.Addr(), port: v.Addr.Port(),
		User: s.user, Password: s.password, Token: s.token,
		Action: "read", Protocol: "rtsp", Path: v.Path, Query: query,
	}
	if v.Protocol == "http" {
		q.Protocol, q.Path = "hls", streamOfFile(v.Path)
		if user, password, _ := strings.Cut(s.token, ":"); s.tokenInHeader && strings.Count(s.token, ":") == 1 { // where a player has room for a bearer token only
			q.User, q.Password, q.Token = user, password, ""
		}
	}
	if path, is := playbackPath(v); is {
		q.Action, q.Protocol, q.Path, q.grantPath = "playback", "", path, v.Path
	}
	q.Path = strings.TrimPrefix(q.Path, "/")
	return q
}

// body is the question on the wire. A password is the token, too, if there is no other:
// players without a place for tokens show them so. JSON has no room for a path in another
// character set than UTF-8, which comes as it stands in a URL.
func (h *authHook) body(q hookRequest) ([]byte, error) {
	q.ID = h.sessionID(&q)
	if !utf8.ValidString(q.Path) {
		q.Path = (&url.URL{Path: q.Path}).EscapedPath()
	}
	if q.Token == "" {
		q.Token = q.Password
	}
	return json.Marshal(q)
}

// session names the session that a question is about. Over RTSP that is a connection, over
// HTTP all that one viewer asks for of one stream. The name is a hash with a seed that only
// this process knows: nobody can guess it, or read from it who the viewer is.
func (h *authHook) sessionID(q *hookRequest) string {
	parts := []string{q.IP, strconv.Itoa(int(q.port))}
	if q.Protocol != "rtsp" {
		parts = []string{q.IP, q.Path, q.UserAgent, q.User, q.Password, q.Token}
	}
	return uuid.NewHash(sha256.New(), h.seed, []byte(strings.Join(parts, "\n")), 4).String()
}
