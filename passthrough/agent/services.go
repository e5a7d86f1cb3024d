package agent

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"weir/passthrough/health"
	"weir/passthrough/origin"
	"weir/proxy"
)

// agentProtos lists the service protocols in the order used by Options.Services. New ones go last: an older edge skips
// them, and must still find the others at their bits of Report.Well.
var agentProtos = []string{"rtsp", "rtsps", "http", "https", "rtmp", "rtmps"}

// addresses returns the address of each of agentProtos.
func (o *Options) addresses() []*string {
	return []*string{&o.RTSP, &o.RTSPS, &o.HTTP, &o.HTTPS, &o.RTMP, &o.RTMPS}
}

// A Service is one of the origin's listeners.
type Service struct {
	Proto string // rtsp, rtsps, http, https, rtmp or rtmps
	Addr  string // host:port as seen from the agent's host
	Host  string // host that edges dial; empty means the gossip address
	Port  uint16 // port that edges dial
}

// Services returns the configured services. The index of a service is its bit number in the health mask Report.Well.
func (o *Options) Services() (all []Service) {
	for i, addr := range o.addresses() {
		if *addr != "" {
			all = append(all, o.service(agentProtos[i], *addr))
		}
	}
	return all
}

func (o *Options) service(proto, addr string) Service {
	s := Service{Proto: proto, Addr: addr, Port: portOf(addr)}
	if host, _, err := net.SplitHostPort(addr); err == nil && !isLoopback(host) {
		s.Host = host
	}
	for _, a := range o.Advertise {
		switch p, at, one := strings.Cut(a, "="); {
		case !one:
			s.Host = strings.Trim(a, "[]")
		case p == proto:
			s.Host, _, _ = net.SplitHostPort(at)
			s.Port = portOf(at)
			return s
		}
	}
	return s
}

// isLoopback reports whether host is a loopback or unspecified address, which other machines cannot dial.
func isLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && (a.Unmap().IsLoopback() || a.IsUnspecified())
}

// portOf returns the port in hostport, or 0 if there is none.
func portOf(hostport string) uint16 {
	_, port, _ := net.SplitHostPort(hostport)
	n, _ := strconv.ParseUint(port, 10, 16)
	return uint16(n)
}

// Validate returns an error that lists every invalid option with its flag name.
func (o *Options) Validate() error {
	var errs []error
	must := func(ok bool, flag string, value any, want string) {
		if !ok {
			errs = append(errs, fmt.Errorf("-%s %v: must be %s", flag, value, want))
		}
	}
	if len(o.Services()) == 0 {
		errs = append(errs,
			errors.New("-rtsp, -rtsps, -rtmp, -rtmps, -http and -https: at least one is needed to locate the origin"))
	}
	o.validateAddresses(must)
	o.validateNumbers(must)
	_, err := o.probes()
	return errors.Join(append(errs, err)...)
}

func (o *Options) validateAddresses(must func(ok bool, flag string, value any, want string)) {
	for _, s := range o.Services() {
		must(isHostPort(s.Addr), s.Proto, s.Addr, "host:port of the origin")
	}
	for _, a := range o.Advertise {
		must(o.canAdvertise(a), "advertise", a, "a host, or PROTO=HOST:PORT of a configured service")
	}
	for _, p := range o.Paths {
		must(strings.HasPrefix(p, "/"), "path", p, "a path prefix that begins with a slash")
	}
	if o.Interface != "" {
		_, err := net.InterfaceByName(o.Interface)
		must(err == nil, "interface", o.Interface, "one of this machine's interfaces")
	}
	if o.AgentCheck != "" {
		_, _, err := net.SplitHostPort(o.AgentCheck)
		must(err == nil, "agent-check", o.AgentCheck, "host:port")
	}
}

func (o *Options) validateNumbers(must func(ok bool, flag string, value any, want string)) {
	must(o.Weight >= 1 && o.Weight <= 1000, "weight", o.Weight, "from 1 to 1000")
	must(o.Check >= origin.MinInterval, "check", o.Check, "at least 10ms")
	must(o.Rise >= 1, "rise", o.Rise, "at least 1")
	must(o.Fall >= 1, "fall", o.Fall, "at least 1")
	must(o.Timeout > 0, "timeout", o.Timeout, "more than 0")
	must(o.Capacity >= 0 && o.Capacity <= 1<<31-1, "capacity", o.Capacity, "0 or more")
}

// isHostPort reports whether s has both a host and a nonzero port.
func isHostPort(s string) bool {
	host, _, err := net.SplitHostPort(s)
	return err == nil && host != "" && portOf(s) != 0
}

func (o *Options) canAdvertise(s string) bool {
	host := strings.Trim(s, "[]")
	if proto, at, one := strings.Cut(s, "="); one {
		if !isHostPort(at) || !slices.ContainsFunc(o.Services(), func(s Service) bool { return s.Proto == proto }) {
			return false
		}
		host, _, _ = net.SplitHostPort(at)
	}
	_, err := netip.ParseAddr(host)
	return host != "" && !strings.ContainsAny(host, "/@%") && (err == nil || !strings.Contains(host, ":"))
}

// probes returns the health check of each service, keyed by protocol.
func (o *Options) probes() (map[string]health.Probe, error) {
	all := map[string]health.Probe{}
	for _, s := range o.Services() {
		all[s.Proto] = health.DefaultProbe(proxy.Schemes[s.Proto].Protocol)
	}
	var errs []error
	given := map[string]bool{}
	for _, raw := range o.Probes {
		proto, text, _ := strings.Cut(raw, "=")
		p, err := health.ParseProbe(text)
		switch _, has := all[proto]; {
		case !slices.Contains(agentProtos, proto):
			err = errors.New("must begin with rtsp=, rtsps=, rtmp=, rtmps=, http= or https=")
		case !has:
			err = fmt.Errorf("-%s is not set", proto)
		case given[proto]:
			err = fmt.Errorf("%s already has a probe", proto)
		case err == nil && !p.AppliesTo(proxy.Schemes[proto].Protocol):
			err = fmt.Errorf("the %s probe does not apply to %s", p.Kind, proto)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("-probe %.200s: %w", raw, err))
			continue
		}
		all[proto], given[proto] = p, true
	}
	return all, errors.Join(errs...)
}
