package front

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Prefixes is a repeatable flag of comma-separated IP addresses and CIDR prefixes, such as 10.0.0.0/8.
type Prefixes []netip.Prefix

// Set implements flag.Value.
func (p *Prefixes) Set(s string) error {
	for _, word := range strings.FieldsFunc(s, isListSeparator) {
		one, err := netip.ParsePrefix(word)
		if a, addrErr := netip.ParseAddr(word); addrErr == nil {
			one, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if a := one.Addr(); a.Is4In6() && one.Bits() >= 96 { // client addresses are always unmapped
			one = netip.PrefixFrom(a.Unmap(), one.Bits()-96)
		}
		if err != nil {
			return fmt.Errorf("%q is neither an address nor a prefix like 10.0.0.0/8", word)
		}
		*p = append(*p, one.Masked())
	}
	return nil
}

func isListSeparator(r rune) bool { return r == ',' || r == ' ' }

// String implements flag.Value.
func (p *Prefixes) String() string {
	var words []string
	for _, one := range *p {
		words = append(words, one.String())
	}
	return strings.Join(words, ",")
}

func (p Prefixes) contains(a netip.Addr) bool {
	return slices.ContainsFunc(p, func(one netip.Prefix) bool { return one.Contains(a) })
}
