package webrtc

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

// Options are the parsed values of the -webrtc.* flags.
type Options struct {
	addresses []publicAddress
	iceLinks  []string // values of the Link header
}

// A publicAddress is where peers reach the port.
type publicAddress struct {
	host string // a name or an IP address
	port int    // 0 for that of the listener
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z])?[A-Za-z0-9]*$`)

// ParseOptions parses -webrtc.address and -webrtc.ice-server, whose entries are separated by commas or white space.
func ParseOptions(addresses, iceServers string) (o Options, err error) {
	entries := func(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }
	for _, entry := range entries(addresses) {
		a, ok := parseAddress(entry)
		if !ok {
			return o, fmt.Errorf("-webrtc.address %s: expected a unicast IP address or a host name, with an optional "+
				"port", entry)
		}
		o.addresses = append(o.addresses, a)
	}
	for _, entry := range entries(iceServers) {
		link, err := parseICEServer(entry)
		if err != nil {
			return o, fmt.Errorf("-webrtc.ice-server %s: %w", RedactICEServers(entry), err)
		}
		o.iceLinks = append(o.iceLinks, link)
	}
	return o, nil
}

func parseAddress(text string) (a publicAddress, ok bool) {
	a.host = text
	if host, port, err := net.SplitHostPort(text); err == nil {
		n, err := strconv.ParseUint(port, 10, 16)
		if a = (publicAddress{host, int(n)}); err != nil || n == 0 {
			return a, false
		}
	}
	if ip, err := netip.ParseAddr(a.host); err == nil {
		return a, !ip.IsUnspecified() && !ip.IsMulticast() && ip.Zone() == ""
	}
	return a, hostName.MatchString(a.host)
}

var (
	iceServer   = regexp.MustCompile(`^(stuns?|turns?):(?:([^:]+):(.+)@)?([\w.:\[\]-]+(?:\?transport=(?:udp|tcp))?)$`)
	iceUserinfo = regexp.MustCompile(`(turns?:)?[^\s,]*@`)
)

// RedactICEServers hides the users and passwords in the value of -webrtc.ice-server.
func RedactICEServers(list string) string { return iceUserinfo.ReplaceAllString(list, "${1}xxxxx@") }

// parseICEServer converts a URI such as turn:USER:PASSWORD@HOST:PORT to a Link header (RFC 9725 §4.6).
func parseICEServer(text string) (link string, err error) {
	m := iceServer.FindStringSubmatch(text)
	if m == nil || strings.HasPrefix(m[1], "turn") != (m[2] != "") {
		return "", errors.New("expected stun:HOST[:PORT] or turn:USER:PASSWORD@HOST[:PORT][?transport=tcp]")
	}
	link = fmt.Sprintf(`<%s:%s>; rel="ice-server"`, m[1], m[4])
	if m[2] == "" {
		return link, nil
	}
	user, errUser := url.PathUnescape(m[2])
	password, errPassword := url.PathUnescape(m[3])
	if errUser != nil || errPassword != nil || !parameters.MatchString(user+password) {
		return "", errors.New("the user and the password must be percent-encoded ASCII")
	}
	return fmt.Sprintf(`%s; username=%q; credential=%q; credential-type="password"`, link, user, password), nil
}
