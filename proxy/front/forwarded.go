package front

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
)

// Headers in which a proxy reports the client's address. A proxy that sets only one of them forwards the other
// unchanged, so the client can forge that one.
const (
	xForwardedFor = "X-Forwarded-For"
	forwarded     = "Forwarded"
)

// clientAddr returns the client's address for a request received from remote. Forwarding headers count only if remote
// is a trusted proxy. headers returns all values of a header, joined with commas.
func (f *Front) clientAddr(remote netip.AddrPort, headers func(name string) string) netip.AddrPort {
	if !f.cfg.Forwarded.contains(remote.Addr()) {
		return remote
	}
	return f.addrFromHeader(f.addrHeader(remote, headers), remote, headers)
}

// addrHeader returns the name of the header in which the trusted proxy at remote reports the client's address.
func (f *Front) addrHeader(remote netip.AddrPort, headers func(name string) string) string {
	if name := f.cfg.forwardedHeader(remote.Addr()); name != "" {
		return name
	}
	if headers(xForwardedFor) == "" {
		return forwarded
	}
	return xForwardedFor
}

// alternateAddr returns a second candidate for the client's address, taken from the Forwarded header. There is one only
// if a trusted proxy sent both Forwarded and X-Forwarded-For, and the configuration does not say which of them that
// proxy sets. It returns nil if the two headers agree or Forwarded names no client.
func (f *Front) alternateAddr(remote netip.AddrPort, headers func(name string) string) *netip.Addr {
	if !f.cfg.Forwarded.contains(remote.Addr()) || f.cfg.forwardedHeader(remote.Addr()) != "" ||
		headers(xForwardedFor) == "" || headers(forwarded) == "" {
		return nil
	}
	other := f.addrFromHeader(forwarded, remote, headers).Addr()
	if other == remote.Addr() || other == f.clientAddr(remote, headers).Addr() {
		return nil
	}
	return &other
}

// addrFromHeader returns the client's address according to the named header.
func (f *Front) addrFromHeader(name string, remote netip.AddrPort, headers func(name string) string) netip.AddrPort {
	if name == forwarded {
		return f.firstUntrustedHop(remote, headers(forwarded), parseForwardedHop)
	}
	return f.firstUntrustedHop(remote, headers(xForwardedFor), parseXFFHop)
}

// firstUntrustedHop walks a forwarding chain from right to left and returns the first address that is not a trusted
// proxy. Entries further left, which the client can forge, are never read.
func (f *Front) firstUntrustedHop(
	remote netip.AddrPort, chain string, read func(string) (netip.Addr, bool),
) netip.AddrPort {
	last := remote
	for more := chain != ""; more; {
		i := strings.LastIndexByte(chain, ',')
		hop := chain[i+1:]
		more = i > 0
		chain = chain[:max(i, 0)]
		a, ok := read(strings.Trim(hop, " \t"))
		if !ok {
			return last
		}
		last = netip.AddrPortFrom(a.Unmap().WithZone(""), 0)
		if !f.cfg.Forwarded.contains(last.Addr()) {
			return last
		}
	}
	return last
}

// parseXFFHop parses one element of X-Forwarded-For: an address, to which some proxies add a port.
func parseXFFHop(s string) (netip.Addr, bool) {
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return a, true
	}
	ap, err := netip.ParseAddrPort(s)
	return ap.Addr(), err == nil
}

// parseForwardedHop parses one element of Forwarded (RFC 7239 §4), such as for=192.0.2.1 or for="[2001:db8::9]:4711".
// It fails for "unknown", for obfuscated identifiers, and for quoted strings that contain a comma.
func parseForwardedHop(s string) (netip.Addr, bool) {
	return parseXFFHop(forwardedParameter(s, "for"))
}

// forwardedParameter returns the unquoted value of a parameter in one element of Forwarded, or "".
func forwardedParameter(element, name string) string {
	for pair := range strings.SplitSeq(element, ";") {
		if key, value, _ := strings.Cut(strings.Trim(pair, " \t"), "="); strings.EqualFold(key, name) {
			return strings.Trim(value, `"`)
		}
	}
	return ""
}

// A ForwardingProxy names the forwarding header that a trusted proxy sets. The other header comes from the client and
// is ignored.
type ForwardingProxy struct {
	From  netip.Prefix
	Field string // header name: X-Forwarded-For or Forwarded
}

// forwardedHeader returns the header that the proxy at a sets, or "" if none is configured. The longest prefix wins.
func (o *Options) forwardedHeader(a netip.Addr) (header string) {
	bits := -1
	for _, w := range o.Writers {
		if w.From.Contains(a) && w.From.Bits() > bits {
			header, bits = w.Field, w.From.Bits()
		}
	}
	return header
}

// A trustedProxiesFlag parses -trusted-proxies: IP prefixes, each optionally followed by "#" and the header that the
// proxy sets. It points at two fields of Options rather than at the whole struct, because a configuration reload
// compares flag values deeply.
type trustedProxiesFlag struct {
	proxies *Prefixes
	headers *[]ForwardingProxy
}

// Set implements flag.Value.
func (f trustedProxiesFlag) Set(s string) error {
	for _, word := range strings.FieldsFunc(s, isListSeparator) {
		prefix, header, named := strings.Cut(word, "#")
		var one Prefixes
		if err := one.Set(prefix); err != nil {
			return err
		}
		if len(one) != 1 {
			return fmt.Errorf("%q has no address before #", word)
		}
		*f.proxies = append(*f.proxies, one...)
		if !named {
			continue
		}
		header = http.CanonicalHeaderKey(header)
		if header != xForwardedFor && header != forwarded {
			return fmt.Errorf("%q: the header after # must be forwarded or x-forwarded-for", word)
		}
		*f.headers = append(*f.headers, ForwardingProxy{one[0], header})
	}
	return nil
}

// String implements flag.Value.
func (f trustedProxiesFlag) String() string {
	if f.proxies == nil {
		return ""
	}
	var words []string
	for _, p := range *f.proxies {
		word := p.String()
		for _, w := range *f.headers {
			if w.From == p {
				word = p.String() + "#" + strings.ToLower(w.Field)
			}
		}
		words = append(words, word)
	}
	return strings.Join(words, ",")
}
