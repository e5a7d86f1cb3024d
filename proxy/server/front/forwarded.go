package front

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"weir/proxy"
)

// Headers in which a proxy reports the client's address. A proxy that sets only one of them forwards the other
// unchanged, so the client can forge that one.
const (
	xForwardedFor = "X-Forwarded-For"
	forwarded     = "Forwarded"
)

// applyForwarding replaces the address of a trusted proxy in v with what the proxy reports about its client.
func (f *Front) applyForwarding(v *proxy.Viewer, h *requestHeader) {
	remote := v.Addr
	field := f.addrHeader(remote, h)
	v.Addr = f.addrFromHeader(field, remote, h)
	v.Otherwise = f.alternateAddr(remote, v.Addr.Addr(), h)
	v.Forwarded = forwardedURL(h, field)
}

// addrHeader returns the header in which the proxy at remote reports the client's address.
func (f *Front) addrHeader(remote netip.AddrPort, h *requestHeader) knownHeader {
	name := f.cfg.forwardedHeader(remote.Addr())
	if name == forwarded || (name == "" && h.get(forwardedForField) == "") {
		return forwardedField
	}
	return forwardedForField
}

// alternateAddr returns a second candidate for the client's address, taken from the Forwarded header. There is one only
// if the trusted proxy at remote sent both Forwarded and X-Forwarded-For, and the configuration does not say which of
// them that proxy sets. It returns nil if Forwarded names the same client, or none.
func (f *Front) alternateAddr(remote netip.AddrPort, client netip.Addr, h *requestHeader) *netip.Addr {
	if !h.namesTwoClients() || f.cfg.forwardedHeader(remote.Addr()) != "" {
		return nil
	}
	other := f.addrFromHeader(forwardedField, remote, h).Addr()
	if other == remote.Addr() || other == client {
		return nil
	}
	return &other
}

// addrFromHeader returns the client's address according to one of the two forwarding headers.
func (f *Front) addrFromHeader(field knownHeader, remote netip.AddrPort, h *requestHeader) netip.AddrPort {
	if field == forwardedField {
		return f.firstUntrustedHop(remote, h.get(field), parseForwardedHop)
	}
	return f.firstUntrustedHop(remote, h.get(field), parseXFFHop)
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
		if !f.cfg.TrustedProxies.contains(last.Addr()) {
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
