package webrtc

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"
)

const (
	// secretUser is the user that marks a password as the TURN server's shared secret, as in MediaMTX.
	secretUser = "AUTH_SECRET"
	// credentialTTL is how long credentials from a shared secret are valid. A server may check them again whenever a
	// peer refreshes its allocation, so they must outlast a session.
	credentialTTL = 24 * time.Hour
)

// An iceServer is a STUN or TURN server that clients are told of.
type iceServer struct {
	uri            string
	user, password string // empty for STUN
}

var (
	iceServerURI = regexp.MustCompile(`^(stuns?|turns?):(?:([^:]+):(.+)@)?([\w.:\[\]-]+(?:\?transport=(?:udp|tcp))?)$`)
	iceUserinfo  = regexp.MustCompile(`(turns?:)?[^\s,]*@`)
)

// RedactICEServers hides the users and passwords in the value of -webrtc.ice-server.
func RedactICEServers(list string) string { return iceUserinfo.ReplaceAllString(list, "${1}xxxxx@") }

// parseICEServer parses a URI such as turn:USER:PASSWORD@HOST:PORT.
func parseICEServer(text string) (s iceServer, err error) {
	m := iceServerURI.FindStringSubmatch(text)
	if m == nil || strings.HasPrefix(m[1], "turn") != (m[2] != "") {
		return s, errors.New("expected stun:HOST[:PORT] or turn:USER:PASSWORD@HOST[:PORT][?transport=tcp]")
	}
	user, errUser := url.PathUnescape(m[2])
	password, errPassword := url.PathUnescape(m[3])
	if errUser != nil || errPassword != nil || !parameters.MatchString(user+password) {
		return s, errors.New("the user and the password must be percent-encoded ASCII")
	}
	return iceServer{m[1] + ":" + m[4], user, password}, nil
}

// link returns the value of the server's Link header (RFC 9725 §4.6). From a shared secret it derives credentials that
// expire, as coturn's use-auth-secret expects.
func (s iceServer) link(now time.Time) string {
	link := fmt.Sprintf(`<%s>; rel="ice-server"`, s.uri)
	user, password := s.user, s.password
	switch user {
	case "":
		return link
	case secretUser:
		user = fmt.Sprintf("%d:%s", now.Add(credentialTTL).Unix(), rand.Text()) // the server's quotas are per name
		mac := hmac.New(sha1.New, []byte(s.password))
		mac.Write([]byte(user))
		password = base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return fmt.Sprintf(`%s; username=%q; credential=%q; credential-type="password"`, link, user, password)
}
