package api

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter"
)

// A ViewerListener accepts viewers.
type ViewerListener struct {
	Scheme string // a key of proxy.Schemes
	Addr   netip.AddrPort
}

// A PublicAddress is where viewers and encoders reach the edge: a host, or the base URL of its HTTP outputs. It is a
// flag.Value.
type PublicAddress struct{ base url.URL }

// URL returns the address, which has no scheme if it is only a host.
func (a *PublicAddress) URL() url.URL { return a.base }

// String implements flag.Value.
func (a *PublicAddress) String() string { return strings.TrimPrefix(a.base.String(), "//") }

// Set implements flag.Value.
func (a *PublicAddress) Set(text string) error {
	if text == "" {
		*a = PublicAddress{}
		return nil
	}
	if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
		text = "[" + text + "]"
	}
	if !strings.Contains(text, "://") {
		text = "//" + text
	}
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	switch {
	case err != nil, u.Hostname() == "", strings.ContainsAny(text, "@?#"):
		return errors.New("must be a host name, or a URL such as https://example.com/video")
	case u.Scheme == "http", u.Scheme == "https":
	case u.Scheme != "", u.Port() != "", u.Path != "":
		return errors.New("must be only a host name, or else start with https:// or http://")
	}
	a.base = *u
	return nil
}

// playbackURLs returns the URLs of a stream at the public address.
func (s *Server) playbackURLs(r *http.Request, k stream.Key, tracks []stream.Track) map[string]string {
	bases := s.baseURLs(r)
	if s.cfg.Splitter == nil { // the other modes serve only the origin's own URLs
		bases = slices.DeleteFunc(bases, func(u url.URL) bool { return proxy.Schemes[u.Scheme].HTTP })
	}
	return splitter.PlaybackURLs(bases, k, tracks)
}

// baseURLs returns the URLs of the listeners at the public address. Without one, the certificate's name serves.
func (s *Server) baseURLs(r *http.Request) []url.URL {
	public := s.cfg.Public.base
	name := cmp.Or(public.Hostname(), s.cfg.CertificateName())
	var bases []url.URL
	for _, l := range s.cfg.Listeners {
		switch isHTTP := proxy.Schemes[l.Scheme].HTTP; {
		case isHTTP && public.Scheme != "":
			bases = append(bases, public)
		case l.Scheme == "https": // the first one of a protocol wins
			bases = slices.Insert(bases, 0, l.baseURL(name, r))
		default:
			bases = append(bases, l.baseURL(name, r))
		}
	}
	return bases
}

// baseURL returns the listener's URL with a public name. If that is empty, it uses the listener's own address, or for
// a listener on all addresses, the host that r was sent to.
func (l ViewerListener) baseURL(name string, r *http.Request) url.URL {
	if addr := l.Addr.Addr().Unmap(); name == "" && !addr.IsUnspecified() {
		name = addr.String()
	}
	name = cmp.Or(name, (&url.URL{Host: r.Host}).Hostname(), "localhost")
	host := net.JoinHostPort(name, strconv.Itoa(int(l.Addr.Port())))
	if l.Scheme == "https" {
		host = strings.TrimSuffix(host, ":443")
	}
	return url.URL{Scheme: l.Scheme, Host: host}
}
