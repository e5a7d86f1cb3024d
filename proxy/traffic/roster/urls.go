package roster

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// URLs are the base URLs at which viewers reach one edge, at most one per scheme. It is a flag.Value.
type URLs []string

// String implements flag.Value.
func (l *URLs) String() string { return strings.Join(*l, " ") }

// Set implements flag.Value.
func (l *URLs) Set(list string) error {
	for _, text := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' }) {
		u, err := parseURL(text)
		if err != nil {
			return err
		}
		if l.find(u.Scheme) != "" {
			return fmt.Errorf("there are two %s URLs; give only this edge's own", u.Scheme)
		}
		*l = append(*l, strings.TrimRight(u.String(), "/"))
	}
	return nil
}

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https", "rtsp", "rtsps"}, u.Scheme) {
		return nil, errors.New("must be an http, https, rtsp or rtsps URL, such as https://edge2.example.com")
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	switch {
	case u.Port() != "" && (err != nil || port == 0):
		return nil, errors.New("the port must be a number from 1 to 65535")
	case u.User != nil || strings.ContainsAny(text, "?#"):
		return nil, errors.New("must have no user, query or fragment")
	case net.ParseIP(u.Hostname()).IsUnspecified():
		return nil, errors.New("must have a host that viewers can connect to")
	case strings.HasPrefix(u.Scheme, "rtsp") && strings.Trim(u.Path, "/") != "":
		return nil, errors.New("an RTSP URL must have no path")
	}
	return u, nil
}

// WithListener adds a URL with the host of the first one and the port of a listener, unless l has that scheme already.
// addr is nil if the listener is off.
func (l *URLs) WithListener(scheme string, addr net.Addr) URLs {
	tcp, _ := addr.(*net.TCPAddr)
	if tcp == nil || len(*l) == 0 || l.find(scheme) != "" {
		return *l
	}
	first, _ := url.Parse((*l)[0]) // Set has parsed it
	return append(slices.Clip(*l), scheme+"://"+net.JoinHostPort(first.Hostname(), strconv.Itoa(tcp.Port)))
}

// find returns the URL with the first of the schemes that has one, or "".
func (l *URLs) find(schemes ...string) string {
	for _, scheme := range schemes {
		for _, u := range *l {
			if strings.HasPrefix(u, scheme+":") {
				return u
			}
		}
	}
	return ""
}

// forViewer returns the URL for the protocol of v, or "". A viewer that has come over TLS stays on TLS.
func (l *URLs) forViewer(v *proxy.Viewer) string {
	switch {
	case v.IsHTTPS():
		return l.find(v.Protocol + "s")
	case v.Protocol == "http":
		return l.find("http", "https")
	}
	return l.find(v.Protocol)
}
