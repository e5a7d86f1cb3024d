package rtspclient

import (
	"strings"
	"time"

	"weir/proxy/format/wire"
)

// A session holds the identity and the keepalive state of the RTSP session.
type session struct {
	url       string // aggregate control URL
	rootedURL string // replaces url once a track has been set up at its rootedURL; may be empty
	id        string
	timeout   time.Duration // the server's session timeout

	// Used only by Run.
	keepAliveMethod string // OPTIONS or GET_PARAMETER
	methodFixed     bool   // GET_PARAMETER has failed and is not tried again
}

// upgradeKeepAlive switches the keepalive method to GET_PARAMETER if the headers of an OPTIONS response list it. It
// reports whether it switched.
func (s *session) upgradeKeepAlive(h wire.Header) bool {
	if s.methodFixed || s.keepAliveMethod != "OPTIONS" ||
		!strings.Contains(strings.Join(h.Values("Public"), ","), "GET_PARAMETER") {
		return false
	}
	s.keepAliveMethod = "GET_PARAMETER"
	return true
}

// downgradeKeepAlive permanently switches the keepalive method back to OPTIONS if the status code shows that the server
// rejects GET_PARAMETER.
func (s *session) downgradeKeepAlive(code int) {
	if s.keepAliveMethod != "OPTIONS" && (code == 501 || code == 405 || code == 451) {
		s.keepAliveMethod, s.methodFixed = "OPTIONS", true
	}
}
