package webrtc

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Options are the parsed values of the -webrtc.* flags.
type Options struct {
	addresses  []publicAddress
	iceServers []iceServer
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
		server, err := parseICEServer(entry)
		if err != nil {
			return o, fmt.Errorf("-webrtc.ice-server %s: %w", RedactICEServers(entry), err)
		}
		o.iceServers = append(o.iceServers, server)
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
