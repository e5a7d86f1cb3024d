package multicast

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// A PushTarget is a configured UDP or RTP target to which a stream is sent continuously, without any viewer's request.
type PushTarget struct {
	Path      string
	To        netip.AddrPort // the port is even for RTP
	RTP       bool           // false for raw MPEG-TS over UDP
	Plain     bool           // RTP per track, not MPEG-TS: the first track at To, each next two ports higher
	Broadcast bool           // To may be a broadcast address
	Way       SocketConfig
	Rate      proxy.BitRate // constant MPEG-TS bit rate; 0 for a variable rate
	Name      string        // SAP session name; defaults to Path
	Silent    bool          // send no SAP announcements
}

// nextPush matches a comma that starts another push, as opposed to another option.
var nextPush = regexp.MustCompile(`,\s*(/[^,=]*=[a-z]+://)`)

// SplitPushes splits a list of PATH=URL#option,option entries at spaces or commas.
func SplitPushes(s string) []string {
	return pathrule.SplitEntries(nextPush.ReplaceAllString(s, " $1"))
}

var errPush = errors.New("must be PATH=udp://ADDRESS:PORT or PATH=rtp://ADDRESS:PORT")

// ParsePushURL returns the target at a URL, without a Path. options is the text after the #.
func ParsePushURL(u *url.URL, options string) (p PushTarget, err error) {
	isUDP := u.Scheme == "udp" || u.Scheme == "rtp"
	if !isUDP || strings.Trim(u.Path, "/") != "" {
		return p, errPush
	}
	if p.To, err = netip.ParseAddrPort(strings.TrimPrefix(u.Host, "@")); err != nil || !p.To.Addr().Is4() ||
		p.To.Port() == 0 {
		return p, fmt.Errorf("%w, with an IPv4 address", errPush)
	}
	p.RTP, p.Way.TTL = u.Scheme == "rtp", 64
	if p.To.Addr().IsMulticast() {
		p.Way.TTL = 1
	}
	if problems := p.Options().Parse(options); len(problems) > 0 {
		return p, problems[0]
	}
	return p, p.validate()
}

// Options declares the options of a push over UDP.
func (p *PushTarget) Options() pathrule.Options {
	setTTL := func(value string) (err error) {
		if p.Way.TTL, err = strconv.Atoi(value); err != nil {
			return errors.New("must be a number")
		}
		return nil
	}
	return pathrule.Options{
		{Name: "plain", Kind: pathrule.Lax, Value: pathrule.Bool(&p.Plain), Help: "UDP"},
		{Name: "rate", Value: pathrule.Func(p.Rate.Set), Arg: "8M", Help: "UDP"},
		{Name: "ttl", Value: pathrule.Func(setTTL), Arg: "N", Help: "UDP"},
		{Name: "interface", Value: pathrule.String(&p.Way.Interface), Arg: "NAME", Help: "UDP"},
		{Name: "broadcast", Kind: pathrule.Lax, Value: pathrule.Bool(&p.Broadcast), Help: "UDP"},
		{Name: "name", Value: pathrule.String(&p.Name), Arg: "TEXT", Help: "UDP"},
		{Name: "silent", Kind: pathrule.Lax, Value: pathrule.Bool(&p.Silent), Help: "UDP"},
	}.LastWins()
}

// validate checks that the address and the options fit together, and applies the broadcast option to the socket
// configuration.
func (p *PushTarget) validate() error {
	a := p.To.Addr()
	switch {
	case p.Broadcast && a.IsMulticast():
		return fmt.Errorf("%s is a multicast group: remove #broadcast", a)
	case p.Broadcast:
		p.Way.TTL, p.Way.Broadcast = 1, true
	case a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return errors.New("this is a broadcast address: add #broadcast if that is intended")
	}
	switch {
	case a.IsMulticast() && isFlooded(a):
		return fmt.Errorf("switches flood group %s to all ports, like 224.0.0.0/24; choose another", a)
	case p.Plain && !p.RTP:
		return errors.New("option plain requires rtp://")
	case p.Plain && p.Rate > 0:
		return errors.New("option rate requires MPEG-TS, and cannot be used with plain")
	case p.RTP && p.To.Port()%2 != 0:
		return errors.New("the RTP port must be even")
	case p.Plain && p.To.Port() > 1<<16-blockPorts:
		return fmt.Errorf("the port must be at most %d, because further tracks use the next ones",
			1<<16-blockPorts)
	case p.Rate != 0 && p.Rate < 100_000:
		return fmt.Errorf("rate %s: must be 100kbit/s or more", p.Rate)
	}
	return p.Way.Validate()
}

// String returns the target as a udp:// or rtp:// URL.
func (p *PushTarget) String() string {
	kind := "udp://"
	if p.RTP {
		kind = "rtp://"
	}
	return kind + p.To.String()
}
