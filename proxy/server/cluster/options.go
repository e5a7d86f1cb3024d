package cluster

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

const (
	// defaultPort is used for -cluster.join addresses without a port.
	defaultPort = 7946
	// maxName limits a node's name, in bytes. Every membership message carries it.
	maxName = 63
	// maxLabel limits -cluster.label, in bytes. Every packet starts with it.
	maxLabel = 64
)

// Options holds the cluster's flags.
type Options struct {
	// Listen is the host:port for gossip over UDP and TCP. The host is an IP address, localhost, or empty for all
	// addresses. An empty Listen disables clustering.
	Listen string // empty by default
	// Join lists seed nodes as host[:port]. One that is up suffices; two or three are safer. Names are resolved at
	// every attempt.
	Join AddrList // default port 7946
	// Advertise is the IP[:port] at which other nodes reach this one. It is needed behind NAT, or if the host has
	// several addresses.
	Advertise string
	// Name is the node's name. It must be unique, and stable across restarts.
	Name string // default: the host name
	// KeyFile names a file with one key per line: 16, 24 or 32 bytes in hex or base64. The first key encrypts, and all
	// decrypt. It is required unless Listen is a loopback address, because anyone can join a cluster without keys.
	KeyFile string
	// Label separates clusters that share a network.
	Label string // default weir
	// Share is on or off. If on, edges fetch each stream or object through the edge that owns it.
	Share string // default on
	// RequireTLS makes KeyFile mandatory. Edges with keys always use TLS.
	RequireTLS bool
	// IsEmbedded says that all nodes run in this process and stop together. None then takes time to announce its leave.
	IsEmbedded bool
}

// Flags defines the cluster's flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.Listen, "cluster.listen", "",
		"listen `host:port` for cluster gossip over UDP and TCP, such as :7946. Empty disables clustering")
	fs.Var(&o.Join, "cluster.join",
		"`host[:port]` of a seed node (default port 7946); repeatable. It is resolved and retried until it "+
			"responds")
	fs.StringVar(&o.Advertise, "cluster.advertise", "",
		"`IP[:port]` at which other nodes reach this one. It is required behind NAT, or if the host has several "+
			"addresses")
	fs.StringVar(&o.Name, "cluster.name", "",
		"unique `name` of this node, which must stay the same across restarts. The default is the host name")
	fs.StringVar(&o.KeyFile, "cluster.key-file", "",
		"`file` of cluster keys, one per line (head -c 32 /dev/urandom | base64); required on non-loopback "+
			"addresses. The first key encrypts, all decrypt, and the file is reloaded when it changes")
	fs.StringVar(&o.Label, "cluster.label", "weir", "`label` of the cluster. Nodes with a different label are ignored")
	fs.StringVar(&o.Share, "cluster.share", "on",
		"whether edges share pulls and cache fills, so that the origin serves each only once: `on|off`. With off, "+
			"each edge contacts the origins itself")
	fs.BoolVar(&o.RequireTLS, "cluster.require-tls", false,
		"refuse to start without -cluster.key-file. Edges that have keys always use TLS between them")
	return o
}

// Off reports whether clustering is disabled.
func (o *Options) Off() bool { return o.Listen == "" }

// Validate returns all configuration errors, each with the name of its flag. It reads the key file.
func (o *Options) Validate() error {
	if o.Off() {
		return o.validateDisabled()
	}
	var errs []error
	listen, bad := o.listen()
	if bad == nil {
		_, err := o.advertise(listen)
		errs = append(errs, err)
	}
	errs = append(errs, bad)
	if _, err := o.name(); err != nil {
		errs = append(errs, err)
	}
	if len(o.Label) > maxLabel || !isPrintable(o.Label) {
		errs = append(errs, fmt.Errorf("-cluster.label %q: must be at most %d printable characters without spaces",
			o.Label, maxLabel))
	}
	if o.Share != "" && o.Share != "on" && o.Share != "off" {
		errs = append(errs, fmt.Errorf("-cluster.share %q: must be on or off", o.Share))
	}
	for _, j := range o.Join {
		if _, _, err := parseSeed(j); err != nil {
			errs = append(errs, fmt.Errorf("-cluster.join %s: %w", j, err))
		}
	}
	switch _, err := readKeys(o.KeyFile); {
	case o.KeyFile != "":
		errs = append(errs, err)
	case o.RequireTLS:
		errs = append(errs, errors.New("-cluster.require-tls: needs -cluster.key-file"))
	case bad == nil && !listen.Addr().IsLoopback():
		errs = append(errs, errors.New(
			"-cluster.key-file: required on a non-loopback address, because anyone can join a cluster without keys"))
	}
	return errors.Join(errs...)
}

// validateDisabled rejects flags that have no effect without -cluster.listen.
func (o *Options) validateDisabled() error {
	var errs []error
	for _, f := range []struct {
		flag string
		set  bool
	}{
		{"join", len(o.Join) > 0}, {"advertise", o.Advertise != ""}, {"key-file", o.KeyFile != ""},
		{"require-tls", o.RequireTLS},
	} {
		if f.set {
			errs = append(errs, fmt.Errorf("-cluster.%s: has no effect without -cluster.listen", f.flag))
		}
	}
	return errors.Join(errs...)
}

// name returns the node's name, by default the host name.
func (o *Options) name() (string, error) {
	name := o.Name
	if name == "" {
		host, err := os.Hostname()
		if err != nil {
			return "", fmt.Errorf("-cluster.name: required, because the host name is unknown: %w", err)
		}
		name = host
	}
	if !isValidName(name) {
		return "",
			fmt.Errorf("-cluster.name %q: must be 1 to %d letters, digits, dots, dashes and underscores", name, maxName)
	}
	return name, nil
}

// listen parses the listen address.
func (o *Options) listen() (netip.AddrPort, error) {
	bad := func(reason string) (netip.AddrPort, error) {
		return netip.AddrPort{}, fmt.Errorf("-cluster.listen %s: %s", o.Listen, reason)
	}
	host, p, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return bad("must be host:port")
	}
	port, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return bad("the port must be a number from 0 to 65535")
	}
	switch host {
	case "":
		host = "::"
	case "localhost":
		host = "127.0.0.1"
	}
	addr, err := netip.ParseAddr(host)
	if err != nil || addr.Zone() != "" {
		return bad("the host must be an IP address without a zone, localhost, or empty")
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), nil
}

// An AddrList is a repeatable flag of host[:port] values, separated by spaces or commas.
type AddrList []string

// Set implements flag.Value.
func (l *AddrList) Set(s string) error {
	topics := strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
	*l = append((*l)[:len(*l):len(*l)], topics...)
	return nil
}

// String implements flag.Value.
func (l *AddrList) String() string { return strings.Join(*l, " ") }

// parseSeed splits host[:port].
func parseSeed(s string) (host string, port uint16, err error) {
	if addr, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return addr.String(), defaultPort, nil
	}
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		host, p = s, strconv.Itoa(defaultPort)
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil || n == 0 || host == "" || strings.ContainsAny(host, ":/@ ") && !isAddr(host) {
		return "", 0, errors.New("must be host or host:port")
	}
	return host, uint16(n), nil
}

func isAddr(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}
